{{- include "alloy.normalize" . }}
{{- if (.Values.podMonitor).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "alloy.metadata" (list . (include "alloy.fullname" .) .Values.podMonitor.additionalLabels nil) }}
spec:
  selector:
    matchLabels: {{- include "alloy.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints: {{- include "alloy.monitorEndpoint" (list . .Values.podMonitor) | nindent 4 }}
{{- end }}
