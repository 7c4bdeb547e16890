{{- include "alloy.normalize" . }}
{{- $vertical := .Values.controller.autoscaling.vertical }}
{{- if $vertical.enabled }}
apiVersion: autoscaling.k8s.io/v1
kind: VerticalPodAutoscaler
{{ include "alloy.metadata" (list . (include "alloy.fullname" .) nil nil) }}
spec:
  {{- with $vertical.recommenders }}
  recommenders: {{- toYaml . | nindent 4 }}
  {{- end }}
  targetRef:
    apiVersion: apps/v1
    kind: {{ include "alloy.kind" . }}
    name: {{ include "alloy.fullname" . }}
  {{- with $vertical.resourcePolicy }}
  resourcePolicy: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $vertical.updatePolicy }}
  updatePolicy: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
