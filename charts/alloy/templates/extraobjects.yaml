{{- include "alloy.normalize" . }}
{{- range .Values.extraObjects | default list | compact }}
---
{{ tpl (kindIs "string" . | ternary . (toYaml .)) $ }}
{{- end }}
