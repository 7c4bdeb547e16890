{{/* The pods that check a configuration: before an upgrade, and in `helm test`. */}}

{{- /* The part of a pod's spec that all these pods have. */}}
{{- define "alloy.hookPod" -}}
restartPolicy: Never
automountServiceAccountToken: false
enableServiceLinks: false
{{- with .Values.global.image.pullSecrets | default .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.controller.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.controller.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- /* The namespace admits the agent's user, and perhaps no other. */}}
{{- $security := include "alloy.security" . | fromYaml }}
{{- with mergeOverwrite (deepCopy $security.pod) (pick $security.agent "runAsUser" "runAsGroup" "runAsNonRoot" "seccompProfile") }}
securityContext: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "alloy.hookContainer" -}}
image: {{ include "alloy.image" . }}
imagePullPolicy: {{ .Values.global.image.pullPolicy | default .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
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
