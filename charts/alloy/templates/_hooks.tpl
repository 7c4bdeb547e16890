{{/* The pods that check a configuration: before an upgrade, and in `helm test`. */}}

{{- /* As YAML: a pod that runs one command wherever the agent's pod can run: (list $ "NAME" CONTAINER VOLUMES). It is the agent's pod
       without its containers, its access to the node, and its place among the other agents. */}}
{{- define "alloy.hookPod" -}}
{{- $top := index . 0 -}}
{{- $pod := include "alloy.pod" $top | fromYaml -}}
{{- $agent := first $pod.spec.containers -}}
{{- $spec := omit $pod.spec "affinity" "dnsPolicy" "hostNetwork" "hostPID" "initContainers" "terminationGracePeriodSeconds" "topologySpreadConstraints" "volumes" -}}
{{- with ($pod.spec.affinity).nodeAffinity }}{{ $_ := set $spec "affinity" (dict "nodeAffinity" .) }}{{ end -}}
{{- with index . 3 }}{{ $_ := set $spec "volumes" . }}{{ end -}}
{{- /* The namespace admits the agent's user, and perhaps no other. */}}
{{- $user := pick ($agent.securityContext | default dict) "runAsUser" "runAsGroup" "runAsNonRoot" "seccompProfile" -}}
{{- with mergeOverwrite ($spec.securityContext | default dict) $user }}{{ $_ := set $spec "securityContext" . }}{{ end -}}
{{- $container := merge (index . 2) (pick $agent "image" "imagePullPolicy") -}}
{{- $_ := set $container "resources" (include "alloy.hookResources" ($agent.resources | default dict) | fromYaml) -}}
{{- $_ = set $container "terminationMessagePolicy" "FallbackToLogsOnError" -}}
{{- $_ = set $container "securityContext" (dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL"))) -}}
{{- $_ = set $spec "containers" (list $container) -}}
{{- $_ = set $spec "restartPolicy" "Never" -}}
{{- $_ = set $spec "automountServiceAccountToken" false -}}
{{- if $top.Values.controller.podLabels -}}
  {{- /* Policies may demand these labels, but a Service may also select by them. Nothing sets this condition, so the pod gets no traffic. */}}
  {{- $_ = set $spec "readinessGates" (list (dict "conditionType" "alloy/agent")) -}}
{{- end -}}
{{- $labels := set (omit $pod.metadata.labels "sidecar.istio.io/inject") "app.kubernetes.io/name" (index . 1) -}}
{{- dict "metadata" (dict "labels" $labels) "spec" $spec | toYaml -}}
{{- end }}

{{- /* As YAML: small resources, which never exceed these of the agent. A quota may demand limits, so there is one for each of the agent's. */}}
{{- define "alloy.hookResources" -}}
{{- $agent := . -}}
{{- $resources := dict -}}
{{- range $kind, $small := dict "requests" (dict "cpu" "50m" "memory" "64Mi") "limits" (dict "cpu" "250m" "memory" "256Mi") -}}
  {{- range $name, $size := $small -}}
    {{- $own := get (get $agent $kind | default dict) $name | default (get ($agent.limits | default dict) $name) -}}
    {{- $isSmaller := and $own (lt (include "alloy.quantity" $own | float64) (include "alloy.quantity" $size | float64)) -}}
    {{- if or $own (eq $kind "requests") -}}
      {{- $_ := merge $resources (dict $kind (dict $name (empty $isSmaller | ternary $size $own))) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toYaml $resources -}}
{{- end }}

{{- /* A name that changes with an object's content: (list "NAME" CONTENT). `kubectl apply` cannot change a Pod or a Job. */}}
{{- define "alloy.hashedName" -}}
{{- index . 0 | trunc 54 | trimSuffix "-" }}-{{ toJson . | sha256sum | trunc 8 -}}
{{- end }}

{{- /* "true" if a pod with only the ConfigMap has the whole configuration, apart from modules on the network. */}}
{{- define "alloy.canValidate" -}}
{{- $config := .Values.alloy.configMap -}}
{{- if and $config.check $config.create (not (include "alloy.hasUnseenFiles" .)) }}true{{ end -}}
{{- end }}

{{- /* As YAML: the agent's variables, and its mounts of Secrets and ConfigMaps. The upgrade may be about to create these, so all are
       optional. */}}
{{- define "alloy.optionalInputs" -}}
{{- $env := include "alloy.env" . | fromYamlArray -}}
{{- range $env }}{{ range pick (.valueFrom | default dict) "configMapKeyRef" "secretKeyRef" }}{{ $_ := set . "optional" true }}{{ end }}{{ end -}}
{{- $envFrom := deepCopy (.Values.alloy.envFrom | default list) -}}
{{- range $envFrom }}{{ range pick . "configMapRef" "secretRef" }}{{ $_ := set . "optional" true }}{{ end }}{{ end -}}
{{- $volumes := list }}{{ $mounts := list -}}
{{- range $volume := deepCopy (.Values.controller.volumes.extra | default list) -}}
  {{- with $volume.secret | default $volume.configMap -}}
    {{- $_ := set . "optional" true -}}
    {{- $volumes = append $volumes $volume -}}
    {{- range $.Values.alloy.mounts.extra }}{{ if eq .name $volume.name }}{{ $mounts = append $mounts . }}{{ end }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- dict "env" $env "envFrom" $envFrom "volumes" $volumes "mounts" $mounts | toYaml -}}
{{- end }}
