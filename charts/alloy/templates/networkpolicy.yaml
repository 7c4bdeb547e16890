{{- include "alloy.normalize" . }}
{{- $policy := .Values.networkPolicy }}
{{- if include "alloy.hasNetworkPolicy" . }}
{{- $types := $policy.policyTypes | default (empty $policy.egress | ternary (list "Ingress") (list "Ingress" "Egress")) }}
{{- $selector := dict "matchLabels" (include "alloy.selectorLabels" . | fromYaml) }}
{{- $ingress := $policy.ingress }}
{{- $egress := $policy.egress }}
{{- if kindIs "invalid" $ingress }}
  {{- $open := list (dict "port" (int .Values.alloy.listenPort) "protocol" "TCP") }}
  {{- range .Values.alloy.extraPorts }}
    {{- $open = append $open (dict "port" (int .targetPort) "protocol" (.protocol | default "TCP")) }}
  {{- end }}
  {{- range .Values.controller.extraContainers }}{{ range .ports }}
    {{- $open = append $open (dict "port" .containerPort "protocol" (.protocol | default "TCP")) }}
  {{- end }}{{ end }}
  {{- $ingress = list (dict "ports" $open) }}
{{- end }}
{{- $between := list }}
{{- if .Values.alloy.clustering.enabled }}
  {{- /* The HTTP port is included for the upgrade in which members move from it to their own port. */}}
  {{- $between = list (include "alloy.memberPort" . | int) (int .Values.alloy.listenPort) | uniq }}
{{- else if or (include "alloy.handsOver" .) (include "alloy.hasKeepers" .) }}
  {{- $between = list (include "alloy.handoverPort" . | int) }}
{{- end }}
{{- if $between }}
  {{- /* Members always reach each other: Grafana's agent needs no UDP, so rules that were written for it have none. */}}
  {{- $ports := list }}
  {{- range $between }}
    {{- $ports = concat $ports (list (dict "port" . "protocol" "TCP") (dict "port" . "protocol" "UDP")) }}
  {{- end }}
  {{- $members := list (dict "podSelector" $selector) }}
  {{- if not (has dict $ingress) }}{{ $ingress = append $ingress (dict "from" $members "ports" $ports) }}{{ end }}
  {{- if not (has dict $egress) }}{{ $egress = append $egress (dict "to" $members "ports" $ports) }}{{ end }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "alloy.metadata" (list . (include "alloy.fullname" .) nil nil) }}
spec:
  podSelector: {{- toYaml $selector | nindent 4 }}
  policyTypes: {{- toYaml $types | nindent 4 }}
  {{- if has "Ingress" $types }}
  ingress: {{- toYaml $ingress | nindent 4 }}
  {{- end }}
  {{- if has "Egress" $types }}
  egress: {{- toYaml $egress | nindent 4 }}
  {{- end }}
{{- end }}
