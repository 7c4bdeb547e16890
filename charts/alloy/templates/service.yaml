{{- include "alloy.normalize" . }}
{{- $service := .Values.service }}
{{- if include "alloy.hasService" . }}
{{- $isNodePort := eq $service.type "NodePort" }}
apiVersion: v1
kind: Service
{{ include "alloy.metadata" (list . (include "alloy.fullname" .) (dict "app.kubernetes.io/component" "http") $service.annotations) }}
spec:
  type: {{ $service.type }}
  {{- with $service.clusterIP }}
  clusterIP: {{ . }}
  {{- end }}
  internalTrafficPolicy: {{ $service.internalTrafficPolicy }}
  {{- if ne $service.type "ClusterIP" }}
  externalTrafficPolicy: {{ $service.externalTrafficPolicy }}
  {{- end }}
  {{- with $service.trafficDistribution }}
  trafficDistribution: {{ . | quote }}
  {{- end }}
  selector: {{- include "alloy.selectorLabels" . | nindent 4 }}
  ports:
    {{- if include "alloy.servesHttp" . }}
    - name: http-metrics
      port: {{ .Values.alloy.listenPort }}
      targetPort: {{ .Values.alloy.listenPort }}
      protocol: TCP
      {{- if and $isNodePort $service.nodePort }}
      nodePort: {{ $service.nodePort }}
      {{- end }}
    {{- end }}
    {{- range .Values.alloy.extraPorts }}
    - name: {{ .name }}
      port: {{ .port }}
      targetPort: {{ .targetPort }}
      protocol: {{ .protocol | default "TCP" }}
      {{- with .appProtocol }}
      appProtocol: {{ . }}
      {{- end }}
      {{- if and $isNodePort .nodePort }}
      nodePort: {{ .nodePort }}
      {{- end }}
    {{- end }}
{{- end }}
