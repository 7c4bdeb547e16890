{{/* The keys of the traffic between members: the user's, or one that the chart generates for a new cluster. */}}

{{- /* "true" if the pods talk to each other. */}}
{{- define "alloy.hasMembers" -}}
{{- if or .Values.alloy.clustering.enabled (include "alloy.handsOver" .) }}true{{ end -}}
{{- end }}

{{- define "alloy.hasOwnKeys" -}}
{{- $alloy := .Values.alloy -}}
{{- if or $alloy.clustering.keysSecret.name (include "alloy.extraFlag" (list . "cluster.keys-file")) (contains "ALLOY_CLUSTER_KEYS" (toJson $alloy.extraEnv)) }}true{{ end -}}
{{- end }}

{{- define "alloy.generatedSecret" -}}
{{- include "alloy.fullname" . }}-member-keys
{{- end }}

{{- /* "true" unless the values exclude a generated key. The pods then mount its Secret whether it exists or not, and use its key if it does.

       IMPORTANT: this must depend only on the values. Otherwise `helm template` and `helm upgrade` give pods that form two clusters. */}}
{{- define "alloy.allowsGeneratedKey" -}}
{{- /* `helm upgrade --reuse-values` leaves out a value that the last chart did not have. */}}
{{- if and (include "alloy.hasMembers" .) (not (include "alloy.hasOwnKeys" .)) (ne (toString .Values.alloy.clustering.keysSecret.generate) "false") }}true{{ end -}}
{{- end }}

{{- /* "true" if the pods mount a Secret with keys. */}}
{{- define "alloy.mountsKeys" -}}
{{- if or .Values.alloy.clustering.keysSecret.name (include "alloy.allowsGeneratedKey" .) }}true{{ end -}}
{{- end }}

{{- /* The path for --cluster.keys-file, or nothing. A generated key is in the optional file instead. */}}
{{- define "alloy.keysFile" -}}
{{- $own := .Values.alloy.clustering.keysSecret -}}
{{- if $own.name }}/etc/alloy-cluster/{{ $own.key }}{{ end -}}
{{- end }}

{{- /* As YAML: the annotations of the Service by which members find each other. They tell later upgrades that there was a key. */}}
{{- define "alloy.keyAnnotations" -}}
{{- if has (include "alloy.generatedKey" .) (list "new" "kept" "lost") }}alloy/generated-keys: {{ include "alloy.generatedSecret" . }}{{ end -}}
{{- end }}

{{- /* The state of the generated key. It decides the notes, and whether the Secret is created.

         new      no members run, so all can begin with it
         kept     the running members have it
         lost     they were given one, and the Secret is gone
         unknown  Helm has no access to Kubernetes, as in `helm template`
         nothing  the values exclude it, or members run without it, and would not understand a pod that has it

       Both the workload and the members' Service tell what runs, because some changes require deleting one of them. */}}
{{- define "alloy.generatedKey" }}{{ include "alloy.cached" (list . "alloy.chooseGeneratedKey") }}{{ end }}
{{- define "alloy.chooseGeneratedKey" -}}
{{- $clustering := .Values.alloy.clustering -}}
{{- if include "alloy.allowsGeneratedKey" . -}}
  {{- $name := include "alloy.fullname" . -}}
  {{- $serviceName := empty $clustering.enabled | ternary (print $name "-handover") (include "alloy.clusterService" .) -}}
  {{- $service := include "alloy.existing" (list . "v1" "Service" $serviceName) | fromJson -}}
  {{- $workload := include "alloy.existing" (list . "apps/v1" (include "alloy.kind" .) $name) | fromJson -}}
  {{- $pod := toJson (($workload.spec).template).spec -}}
  {{- $isMounted := contains (printf `"secretName":"%s"` (include "alloy.generatedSecret" .)) $pod -}}
  {{- $isNew := false -}}
  {{- if $clustering.enabled -}}
    {{- $isRunning := or (regexMatch `"name":"(chart-)?gossip"` (toJson ($service.spec).ports)) (regexMatch `(?i)cluster[._]enabled` $pod) -}}
    {{- /* A release without the name of an installation joins members whose keys the chart does not know. */}}
    {{- $isNew = and (not $isRunning) (include "alloy.installation" .) -}}
  {{- else -}}
    {{- $isRunning := or $service (regexMatch `(?i)cluster[._]handover` $pod) -}}
    {{- /* An upgrade from a chart without the handover turns it on with unchanged values, and must need no further permission. */}}
    {{- $isOtherChart := and $workload (ne (dig "metadata" "labels" "helm.sh/chart" "" $workload) (include "alloy.chart" .)) -}}
    {{- $isNew = not (or $isRunning $isOtherChart) -}}
  {{- end -}}
  {{- if dig "metadata" "annotations" "alloy/generated-keys" "" $service -}}
    {{- and (include "alloy.mayReadSecrets" .) (not (include "alloy.foundSecret" .)) | empty | ternary "kept" "lost" -}}
  {{- else if and $isMounted (not $service) (include "alloy.mayReadSecrets" .) (include "alloy.foundSecret" .) -}}
    kept
  {{- else if and $isNew (not (include "alloy.hasOwnCommand" .)) -}}
    {{- /* Kubernetes answers with a list even if the namespace does not exist yet. Without access, `lookup` returns nothing. */}}
    {{- lookup "v1" "Service" (include "alloy.namespace" .) "" | empty | ternary "unknown" "new" -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- /* "true" unless Helm keeps this release in ConfigMaps. By default it keeps it in Secrets, so it has the permission for these. */}}
{{- define "alloy.mayReadSecrets" -}}
{{- $record := printf "sh.helm.release.v1.%s.v%d" .Release.Name (sub .Release.Revision 1) -}}
{{- if not (lookup "v1" "ConfigMap" (include "alloy.namespace" .) $record) }}true{{ end -}}
{{- end }}

{{- /* As JSON: the generated Secret, or nothing. A template cannot catch the error of a forbidden lookup, but Helm prints the second name with it. */}}
{{- define "alloy.foundSecret" -}}
{{- include "without permission to read and write Secrets, set alloy.clustering.keysSecret.name, or .generate=false" . -}}
{{- end }}
{{- define "without permission to read and write Secrets, set alloy.clustering.keysSecret.name, or .generate=false" -}}
{{- with lookup "v1" "Secret" (include "alloy.namespace" .) (include "alloy.generatedSecret" .) }}{{ toJson . }}{{ end -}}
{{- end }}

{{- /* As JSON: an object in the release's namespace, unless it is being deleted: (list $ "API_VERSION" "KIND" "NAME"). */}}
{{- define "alloy.existing" -}}
{{- $found := lookup (index . 1) (index . 2) (include "alloy.namespace" (index . 0)) (index . 3) -}}
{{- empty ($found.metadata).deletionTimestamp | ternary $found dict | toJson -}}
{{- end }}
