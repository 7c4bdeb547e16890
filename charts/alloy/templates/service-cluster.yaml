{{- include "alloy.normalize" . }}
{{- /* Headless: peers find each other by it before they are ready, and pods of a StatefulSet have names in it. */}}
{{- if or .Values.alloy.clustering.enabled (eq .Values.controller.type "statefulset") }}
apiVersion: v1
kind: Service
{{ include "alloy.metadata" (list . (include "alloy.clusterService" .) (dict "app.kubernetes.io/component" "cluster") (include "alloy.keyAnnotations" . | fromYaml)) }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "alloy.selectorLabels" . | nindent 4 }}
  {{- /* Without a port it is only there for the pods' names. */}}
  {{- if or .Values.alloy.enableHttpServerPort .Values.alloy.clustering.enabled .Values.alloy.extraPorts }}
  ports:
    {{- if or .Values.alloy.enableHttpServerPort .Values.alloy.clustering.enabled }}
    - name: {{ include "alloy.portName" (list . .Values.alloy.clustering.portName) }}
      port: {{ .Values.alloy.listenPort }}
      targetPort: {{ .Values.alloy.listenPort }}
      protocol: TCP
    {{- end }}
    {{- if .Values.alloy.clustering.enabled }}
    - name: {{ include "alloy.portName" (list . "gossip") }}
      port: {{ .Values.alloy.listenPort }}
      targetPort: {{ .Values.alloy.listenPort }}
      protocol: UDP
    {{- /* Helm 3 merges ports by number, so an upgrade that moved the UDP port would also remove the TCP port. */}}
    {{- $memberPort := include "alloy.memberPort" . | int }}
    {{- if ne $memberPort (int .Values.alloy.listenPort) }}
    - name: {{ include "alloy.portName" (list . "members") }}
      port: {{ $memberPort }}
      targetPort: {{ $memberPort }}
      protocol: TCP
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
    {{- end }}
  {{- end }}
{{- end }}
