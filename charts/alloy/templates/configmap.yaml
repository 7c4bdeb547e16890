{{- include "alloy.normalize" . }}
{{- if .Values.alloy.configMap.create }}
apiVersion: v1
kind: ConfigMap
{{ include "alloy.metadata" (list . (include "alloy.configMap" .) nil nil) }}
data:
  {{- range $name, $text := include "alloy.files" . | fromYaml }}
  {{ $name | quote }}: |2
    {{- $text | trimSuffix "\n" | nindent 4 }}
  {{- end }}
{{- end }}
