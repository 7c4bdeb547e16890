{{/* Which pods the agents of a DaemonSet discover. */}}

{{- /* As YAML: `scope` (`node` or `cluster`), `addsToleration`, `warnings`. If each agent discovers only its own node, nothing is collected
       twice, but every node needs an agent. So the chart either puts one on every node, or does not limit discovery. */}}
{{- define "alloy.discovery" -}}
{{- $controller := .Values.controller -}}
{{- $scope := .Values.alloy.discoveryScope | default "auto" -}}
{{- $isClustered := or .Values.alloy.clustering.enabled (eq (include "alloy.extraFlag" (list . "cluster.enabled")) "true") -}}
{{- $found := dict "scope" $scope -}}
{{- if or (ne $controller.type "daemonset") $isClustered -}}
  {{- $found = dict "scope" "cluster" -}}
{{- else if eq $scope "auto" -}}
  {{- $toleratesAll := false -}}
  {{- range $controller.tolerations -}}
    {{- if and (eq (toString .operator) "Exists") (not .key) (not .effect) }}{{ $toleratesAll = true }}{{ end -}}
  {{- end -}}
  {{- $selector := omit ($controller.nodeSelector | default dict) "kubernetes.io/os" -}}
  {{- $affinity := ($controller.affinity).nodeAffinity -}}
  {{- $text := include "alloy.configText" . -}}
  {{- if not (include "alloy.dependsOnScope" .) -}}
    {{- $found = dict "scope" (contains "discovery.kubernetes" $text | ternary "node" "cluster") -}}
  {{- else if or $selector ($affinity).requiredDuringSchedulingIgnoredDuringExecution -}}
    {{- $found = dict "scope" "cluster" "warnings" (list "The DaemonSet runs only on some nodes, so each agent discovers the pods of all nodes, as with Grafana's chart, and may collect the same data as the others. To divide the work, use clustering. To leave out the nodes without an agent, set alloy.discoveryScope=node.") -}}
  {{- else -}}
    {{- $found = dict "scope" "node" "addsToleration" (not $toleratesAll) -}}
  {{- end -}}
{{- end -}}
{{- toYaml $found -}}
{{- end }}

{{- /* "true" if the configuration may collect from pods or nodes that it has not limited to its own node. */}}
{{- define "alloy.dependsOnScope" -}}
{{- $text := include "alloy.configText" . -}}
{{- $depends := false -}}
{{- range regexFindAll `discovery\.kubernetes\s*"[^"]*"\s*\{([^{}]|\{([^{}]|\{[^{}]*\})*\})*` $text -1 -}}
  {{- $hasOtherRole := regexMatch `"(service|endpoints|endpointslice|ingress)"` (regexReplaceAll `selectors\s*\{[^}]*\}` . "" | regexFind `role\s*=.*`) -}}
  {{- if not (or $hasOtherRole (regexMatch `field\s*=|all_nodes\s*=\s*true` .)) }}{{ $depends = true }}{{ end -}}
{{- end -}}
{{- /* An agent cannot read the log files of other nodes in any case. */}}
{{- $readsOnlyFiles := and (include "alloy.hasComponent" (list $text `loki\.source\.file`))
  (not (include "alloy.hasComponent" (list $text `\w+\.scrape|\w+\.enrich|loki\.source\.kubernetes|otelcol\.processor\.discovery`))) -}}
{{- if or (and $depends (not $readsOnlyFiles)) (include "alloy.hasUnseenConfig" .) }}true{{ end -}}
{{- end }}

{{- /* The nodes that can run an agent. Windows and virtual nodes rely on their taints to keep such pods away. */}}
{{- define "alloy.realLinuxNodes" -}}
nodeAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    nodeSelectorTerms:
      - matchExpressions:
          - { key: kubernetes.io/os, operator: NotIn, values: [windows] }
          - { key: eks.amazonaws.com/compute-type, operator: NotIn, values: [fargate] }
          - { key: type, operator: NotIn, values: [virtual-kubelet] }
{{- end }}
