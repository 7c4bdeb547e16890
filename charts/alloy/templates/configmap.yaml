{{- include "alloy.normalize" . }}
{{- if .Values.alloy.configMap.create }}
apiVersion: v1
kind: ConfigMap
{{ include "alloy.metadata" (list . (include "alloy.configMap" .) nil nil) }}
data: {{- include "alloy.configData" . }}
{{- end }}
