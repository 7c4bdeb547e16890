{{- /* Helm runs this before an upgrade, and so do Argo CD and Flux. If it fails, the ConfigMap of the pods stays as it is. */}}
{{- include "alloy.normalize" . }}
{{- if include "alloy.canValidate" . }}
{{- $name := printf "%s-validate" (include "alloy.fullname" .) }}
{{- $labels := dict "app.kubernetes.io/name" $name }}
{{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $firstHook := merge (dict "helm.sh/hook-weight" "-1") $hook }}
{{- $arguments := list "validate" (include "alloy.configPath" .) }}
{{- /* These flags decide how the configuration is read. */}}
{{- $withValue := "--config.leave-out|--config.format|--config.extra-args" }}
{{- $previous := "" }}
{{- range .Values.alloy.extraArgs }}
  {{- if or (regexMatch (printf "^(%s|--config.bypass-conversion-errors)(=|$)" $withValue) .) (regexMatch (printf "^(%s)$" $withValue) $previous) }}
    {{- $arguments = append $arguments . }}
  {{- end }}
  {{- $previous = . }}
{{- end }}
{{- $inputs := include "alloy.optionalInputs" . | fromYaml }}
{{- $container := dict "name" "alloy" "args" $arguments "env" $inputs.env "volumeMounts" (prepend $inputs.mounts (dict "name" "config" "mountPath" "/etc/alloy")) }}
{{- with $inputs.envFrom }}{{ $_ := set $container "envFrom" . }}{{ end }}
{{- $volumes := prepend $inputs.volumes (dict "name" "config" "configMap" (dict "name" $name)) }}
{{- $pod := include "alloy.hookPod" (list . $name $container $volumes) | fromYaml }}
{{- /* A Job with a mesh's sidecar would not end. */}}
{{- $_ := set $pod.metadata "annotations" (dict "linkerd.io/inject" "disabled") }}
{{- $_ = set $pod.metadata.labels "sidecar.istio.io/inject" "false" }}
{{- /* The hook runs before the release's objects are created: by Argo CD also in the first sync. So it must not need one of them. */}}
{{- $extra := toJson .Values.extraObjects }}
{{- if regexMatch `kind\W+PriorityClass` $extra }}{{ $_ = unset $pod.spec "priorityClassName" }}{{ end }}
{{- $isOfRelease := or .Values.serviceAccount.create (regexMatch `kind\W+ServiceAccount` $extra) }}
{{- if and $isOfRelease (not (lookup "v1" "ServiceAccount" (include "alloy.namespace" .) $pod.spec.serviceAccountName)) }}
{{- $_ = set $pod.spec "serviceAccountName" $name }}
apiVersion: v1
kind: ServiceAccount
{{ include "alloy.metadata" (list . $name $labels $firstHook) }}
automountServiceAccountToken: false
---
{{- end }}
apiVersion: v1
kind: ConfigMap
{{ include "alloy.metadata" (list . $name $labels $firstHook) }}
data: {{- include "alloy.configData" . }}
---
{{- /* Helm itself deletes the last Job first. With `helm template`, each change needs a Job of another name. */}}
{{- $isHelmUpgrade := and .Release.IsUpgrade (lookup "v1" "ConfigMap" (include "alloy.namespace" .) (include "alloy.configMap" .)) }}
{{- $job := empty $isHelmUpgrade | ternary (include "alloy.hashedName" (list $name $pod (include "alloy.files" .))) $name }}
apiVersion: batch/v1
kind: Job
{{ include "alloy.metadata" (list . $job $labels $hook) }}
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template: {{- toYaml $pod | nindent 4 }}
{{- end }}
