{{- include "alloy.normalize" . }}
{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
{{ include "alloy.metadata" (list . (include "alloy.serviceAccount" .) .Values.serviceAccount.additionalLabels .Values.serviceAccount.annotations) }}
automountServiceAccountToken: {{ include "alloy.hasToken" . }}
{{- end }}
