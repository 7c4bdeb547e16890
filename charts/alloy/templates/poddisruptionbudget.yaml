{{- include "alloy.normalize" . }}
{{- $budget := .Values.controller.podDisruptionBudget }}
{{- if include "alloy.hasDisruptionBudget" . }}
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "alloy.metadata" (list . (include "alloy.fullname" .) nil nil) }}
spec:
  selector:
    matchLabels: {{- include "alloy.selectorLabels" . | nindent 6 }}
  {{- if or (kindIs "invalid" $budget.minAvailable) $budget.maxUnavailable }}
  maxUnavailable: {{ kindIs "invalid" $budget.maxUnavailable | ternary 1 $budget.maxUnavailable }}
  {{- else }}
  minAvailable: {{ $budget.minAvailable }}
  {{- end }}
{{- end }}
