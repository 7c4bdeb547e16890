{{- include "alloy.normalize" . }}
{{- /* The pods find each other by this name. Neither the Service nor the pod declares the port, because discovery would make targets of it. */}}
{{- if or (include "alloy.handsOver" .) (include "alloy.hasKeepers" .) }}
{{- $name := include "alloy.handsOver" . | empty | ternary (include "alloy.keepersService" .) (printf "%s-handover" (include "alloy.fullname" .)) }}
apiVersion: v1
kind: Service
{{ include "alloy.metadata" (list . $name (dict "app.kubernetes.io/component" "handover") (include "alloy.keyAnnotations" . | fromYaml)) }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "alloy.selectorLabels" . | nindent 4 }}
{{- end }}
