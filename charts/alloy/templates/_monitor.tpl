{{/* What a ServiceMonitor and a PodMonitor say of the endpoint. */}}

{{- define "alloy.monitorEndpoint" -}}
{{- $top := index . 0 -}}
{{- $monitor := index . 1 -}}
- port: http-metrics
  path: /metrics
  honorLabels: true
  scheme: {{ $top.Values.alloy.listenScheme | lower }}
  {{- with $monitor.interval }}
  interval: {{ . }}
  {{- end }}
  {{- with $monitor.tlsConfig }}
  tlsConfig: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $monitor.relabelings }}
  relabelings: {{- include "alloy.expanded" (list $top .) | nindent 4 }}
  {{- end }}
  {{- with $monitor.metricRelabelings }}
  metricRelabelings: {{- include "alloy.expanded" (list $top .) | nindent 4 }}
  {{- end }}
{{- end }}
