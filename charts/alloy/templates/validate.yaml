{{- /* Helm runs this before an upgrade, and so do Argo CD and Flux. If it fails, the ConfigMap of the pods stays as it is. */}}
{{- include "alloy.normalize" . }}
{{- if include "alloy.canValidate" . }}
{{- $name := printf "%s-validate" (include "alloy.fullname" .) }}
{{- $labels := dict "app.kubernetes.io/name" $name }}
{{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $inputs := include "alloy.optionalInputs" . | fromYaml }}
apiVersion: v1
kind: ConfigMap
{{ include "alloy.metadata" (list . $name $labels (merge (dict "helm.sh/hook-weight" "-1") $hook)) }}
data: {{- include "alloy.configData" . }}
---
apiVersion: batch/v1
kind: Job
{{ include "alloy.metadata" (list . $name $labels $hook) }}
spec:
  backoffLimit: 0
  template:
    metadata:
      annotations:
        {{- /* A Job with a mesh's sidecar would not end. */}}
        linkerd.io/inject: disabled
      labels:
        app.kubernetes.io/name: {{ $name }}
        app.kubernetes.io/instance: {{ .Release.Name }}
        sidecar.istio.io/inject: "false"
    spec:
      {{- include "alloy.hookPod" . | nindent 6 }}
      containers:
        - name: alloy
          {{- include "alloy.hookContainer" . | nindent 10 }}
          args:
            - validate
            - {{ include "alloy.configPath" . }}
            {{- /* These flags decide how the configuration is read. */}}
            {{- $withValue := "--config.leave-out|--config.format|--config.extra-args" }}
            {{- $previous := "" }}
            {{- range .Values.alloy.extraArgs }}
            {{- if or (regexMatch (printf "^(%s|--config.bypass-conversion-errors)(=|$)" $withValue) .) (regexMatch (printf "^(%s)$" $withValue) $previous) }}
            - {{ . }}
            {{- end }}
            {{- $previous = . }}
            {{- end }}
          env: {{- toYaml $inputs.env | nindent 12 }}
          {{- with $inputs.envFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          resources: {{- omit (include "alloy.resources" . | fromYaml) "claims" | toYaml | nindent 12 }}
          volumeMounts: {{- prepend $inputs.mounts (dict "name" "config" "mountPath" "/etc/alloy") | toYaml | nindent 12 }}
      volumes: {{- prepend $inputs.volumes (dict "name" "config" "configMap" (dict "name" $name)) | toYaml | nindent 8 }}
{{- end }}
