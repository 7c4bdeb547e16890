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

{{- /* The path of the keys that the chart mounts, or nothing. */}}
{{- define "alloy.keysFile" -}}
{{- $own := .Values.alloy.clustering.keysSecret -}}
{{- if $own.name }}/etc/alloy-cluster/{{ $own.key }}{{ else if include "alloy.usesGeneratedKey" . }}/etc/alloy-cluster/keys{{ end -}}
{{- end }}

{{- define "alloy.usesGeneratedKey" -}}
{{- if has (include "alloy.generatedKey" .) (list "new" "kept") }}true{{ end -}}
{{- end }}

{{- /* As YAML: the annotations of the Service by which members find each other. */}}
{{- define "alloy.keyAnnotations" -}}
{{- if include "alloy.usesGeneratedKey" . }}alloy/generated-keys: {{ include "alloy.generatedSecret" . }}{{ end -}}
{{- end }}

{{- /* The state of the generated key:

         kept     the running members have it
         new      no members run, so all can begin with it
         unknown  Helm has no access to Kubernetes, as in `helm template`
         nothing  the values exclude it, or members run without it, and would not understand a pod that has it

       Both the workload and the members' Service tell what runs, because some changes require deleting one of them. The Secret is not
       read here, so an upgrade needs no permission for Secrets. */}}
{{- define "alloy.generatedKey" }}{{ include "alloy.cached" (list . "alloy.chooseGeneratedKey") }}{{ end }}
{{- define "alloy.chooseGeneratedKey" -}}
{{- $clustering := .Values.alloy.clustering -}}
{{- /* `helm upgrade --reuse-values` leaves out a value that the last chart did not have. */}}
{{- if and (include "alloy.hasMembers" .) (not (include "alloy.hasOwnKeys" .)) (ne (toString $clustering.keysSecret.generate) "false") -}}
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
    {{- /* An upgrade from 0.3.0 turns the handover on with unchanged values, and must need no further permission. */}}
    {{- $isOtherChart := and $workload (ne (dig "metadata" "labels" "helm.sh/chart" "" $workload) (include "alloy.chart" .)) -}}
    {{- $isNew = not (or $isRunning $isOtherChart) -}}
  {{- end -}}
  {{- if or $isMounted (dig "metadata" "annotations" "alloy/generated-keys" "" $service) -}}
    kept
  {{- else if and $isNew (not (include "alloy.hasOwnCommand" .)) -}}
    {{- /* Kubernetes answers with a list even if the namespace does not exist yet. Without access, `lookup` returns nothing. */}}
    {{- lookup "v1" "Service" (include "alloy.namespace" .) "" | empty | ternary "unknown" "new" -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- /* As JSON: an object in the release's namespace, unless it is being deleted: (list $ "API_VERSION" "KIND" "NAME"). */}}
{{- define "alloy.existing" -}}
{{- $found := lookup (index . 1) (index . 2) (include "alloy.namespace" (index . 0)) (index . 3) -}}
{{- empty ($found.metadata).deletionTimestamp | ternary $found dict | toJson -}}
{{- end }}
