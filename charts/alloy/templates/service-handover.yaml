{{- include "alloy.normalize" . }}
{{- /* The pods find each other by this name. Neither the Service nor the pod declares the port, because discovery would make targets of it. */}}
{{- if include "alloy.handsOver" . }}
apiVersion: v1
kind: Service
{{ include "alloy.metadata" (list . (printf "%s-handover" (include "alloy.fullname" .)) (dict "app.kubernetes.io/component" "handover") (include "alloy.keyAnnotations" . | fromYaml)) }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "alloy.selectorLabels" . | nindent 4 }}
{{- end }}
