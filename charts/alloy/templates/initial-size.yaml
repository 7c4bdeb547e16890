{{- include "alloy.normalize" . }}
{{- /* The number is not in the pod's template, because scaling would then replace all pods. */}}
{{- $size := .Values.controller.replicas }}
{{- if include "alloy.isScaled" . }}
  {{- $size = (include "alloy.autoscaling" . | fromYaml).minReplicas }}
{{- end }}
{{- if include "alloy.initialSizeMap" . }}
apiVersion: v1
kind: ConfigMap
{{ include "alloy.metadata" (list . (include "alloy.initialSizeMap" .) nil nil) }}
data:
  members: {{ max (int $size) 1 | quote }}
{{- end }}
