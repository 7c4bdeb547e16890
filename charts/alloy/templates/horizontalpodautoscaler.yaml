{{- include "alloy.normalize" . }}
{{- $horizontal := include "alloy.autoscaling" . | fromYaml }}
{{- if include "alloy.hasAutoscaler" . }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
{{ include "alloy.metadata" (list . (include "alloy.fullname" .) nil nil) }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: {{ include "alloy.kind" . }}
    name: {{ include "alloy.fullname" . }}
  minReplicas: {{ $horizontal.minReplicas }}
  maxReplicas: {{ $horizontal.maxReplicas }}
  {{- if or $horizontal.targetMemoryUtilizationPercentage $horizontal.targetCPUUtilizationPercentage }}
  metrics:
  {{- end }}
    {{- /* The API server sorts memory to the front: another order would look like drift. */}}
    {{- with $horizontal.targetMemoryUtilizationPercentage }}
    - type: Resource
      resource:
        name: memory
        target:
          type: Utilization
          averageUtilization: {{ . }}
    {{- end }}
    {{- with $horizontal.targetCPUUtilizationPercentage }}
    - type: Resource
      resource:
        name: cpu
        target:
          type: Utilization
          averageUtilization: {{ . }}
    {{- end }}
  behavior:
    {{- range $direction := list "scaleDown" "scaleUp" }}
    {{- with get $horizontal $direction }}
    {{ $direction }}:
      stabilizationWindowSeconds: {{ .stabilizationWindowSeconds }}
      {{- with .policies }}
      policies: {{- toYaml . | nindent 8 }}
      {{- end }}
      selectPolicy: {{ .selectPolicy }}
    {{- end }}
    {{- end }}
{{- end }}
