{{- include "alloy.normalize" . }}
{{- if and .Values.serviceMonitor.enabled .Values.service.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{ include "alloy.metadata" (list . (include "alloy.fullname" .) .Values.serviceMonitor.additionalLabels nil) }}
spec:
  selector:
    matchLabels:
      {{- include "alloy.selectorLabels" . | nindent 6 }}
      app.kubernetes.io/component: http
  endpoints: {{- include "alloy.monitorEndpoint" (list . .Values.serviceMonitor) | nindent 4 }}
{{- end }}
