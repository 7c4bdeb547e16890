{{- include "alloy.normalize" . }}
{{- $ingress := include "alloy.expanded" (list . .Values.ingress) | fromYaml }}
{{- if $ingress.enabled }}
apiVersion: networking.k8s.io/v1
kind: Ingress
{{ include "alloy.metadata" (list . (include "alloy.fullname" .) $ingress.labels $ingress.annotations) }}
spec:
  {{- with $ingress.ingressClassName }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with $ingress.tls }}
  tls: {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range $ingress.hosts | default (list "") }}
    - {{ with . }}host: {{ . | quote }}
      {{ end }}http:
        paths:
          {{- with $ingress.extraPaths }}{{ toYaml . | nindent 10 }}{{ end }}
          - path: {{ $ingress.path }}
            pathType: {{ $ingress.pathType }}
            backend:
              service:
                name: {{ include "alloy.fullname" $ }}
                port:
                  number: {{ $ingress.faroPort }}
    {{- end }}
{{- end }}
