{{/* Which objects and ports a release has. The conditions return "true" or nothing. */}}

{{- /* The Service has the HTTP port. */}}
{{- define "alloy.servesHttp" -}}
{{- if or .Values.alloy.enableHttpServerPort .Values.serviceMonitor.enabled }}true{{ end -}}
{{- end }}

{{- define "alloy.hasService" -}}
{{- if and .Values.service.enabled (or (include "alloy.servesHttp" .) .Values.alloy.extraPorts) }}true{{ end -}}
{{- end }}

{{- define "alloy.hasNetworkPolicy" -}}
{{- if and .Values.networkPolicy.enabled (eq (.Values.networkPolicy.flavor | default "kubernetes") "kubernetes") }}true{{ end -}}
{{- end }}

{{- /* The port of the traffic between members. A NetworkPolicy can open the HTTP port to all and keep this traffic private only if
       they are two ports, so with the chart's own rules members take the next free one. */}}
{{- define "alloy.memberPort" -}}
{{- $policy := .Values.networkPolicy -}}
{{- $port := int .Values.alloy.listenPort -}}
{{- $isLimited := and (include "alloy.hasNetworkPolicy" .) (kindIs "invalid" $policy.ingress) (has "Ingress" ($policy.policyTypes | default (list "Ingress"))) -}}
{{- if and $isLimited (not .Values.controller.hostNetwork) (not (include "alloy.extraFlag" (list . "cluster.listen-addr"))) -}}
  {{- $port = include "alloy.freePort" (list . list) -}}
{{- end -}}
{{- $port -}}
{{- end }}

{{- /* The first port after the HTTP port that is neither declared nor in this list: (list $ PORTS). */}}
{{- define "alloy.freePort" -}}
{{- $values := (index . 0).Values -}}
{{- $port := int $values.alloy.listenPort -}}
{{- $taken := index . 1 -}}
{{- range $values.alloy.extraPorts }}{{ $taken = concat $taken (list (int .port) (int .targetPort)) }}{{ end -}}
{{- range $values.controller.extraContainers }}{{ range .ports }}{{ $taken = append $taken (int .containerPort) }}{{ end }}{{ end -}}
{{- $free := untilStep (add1 $port | int) (add $port 2 (len $taken) | int) 1 -}}
{{- range $taken }}{{ $free = without $free . }}{{ end -}}
{{- first $free -}}
{{- end }}

{{- define "alloy.listensOnLoopback" -}}
{{- if regexMatch `^(127\.|localhost$|\[?::1\]?$)` .Values.alloy.listenAddr }}true{{ end -}}
{{- end }}

{{- /* As YAML: the settings of the autoscaler. The older keys beside `horizontal` count, unless both forms have their own `enabled`. */}}
{{- define "alloy.autoscaling" -}}
{{- $both := .Values.controller.autoscaling -}}
{{- $older := and (not (empty $both.horizontal.enabled)) (hasKey $both "enabled") | ternary dict (omit $both "horizontal" "vertical") -}}
{{- mergeOverwrite (deepCopy $both.horizontal) $older | toYaml -}}
{{- end }}

{{- /* An autoscaler, the chart's or another one, sets the number of pods. */}}
{{- define "alloy.isScaled" -}}
{{- $horizontal := include "alloy.autoscaling" . | fromYaml -}}
{{- if or $horizontal.enabled $horizontal.externalHPA }}true{{ end -}}
{{- end }}

{{- define "alloy.hasAutoscaler" -}}
{{- $horizontal := include "alloy.autoscaling" . | fromYaml -}}
{{- if and $horizontal.enabled (not $horizontal.externalHPA) (ne .Values.controller.type "daemonset") }}true{{ end -}}
{{- end }}

{{- define "alloy.hasDisruptionBudget" -}}
{{- $controller := .Values.controller -}}
{{- $several := and (ne $controller.type "daemonset") (or (gt (int $controller.replicas) 1) (include "alloy.isScaled" .)) -}}
{{- /* A pod with two budgets cannot be evicted. */}}
{{- $default := and $several (not (contains "PodDisruptionBudget" (toJson .Values.extraObjects))) -}}
{{- if kindIs "invalid" $controller.podDisruptionBudget.enabled | ternary $default $controller.podDisruptionBudget.enabled }}true{{ end -}}
{{- end }}
