{{/* Reads the values as Grafana's chart does, and converts quantities. */}}

{{- /* Every template calls this first. It merges `agent`, the older name of `alloy`, and fills in keys that are empty
       (`podLabels:`), which Helm removes together with their defaults. */}}
{{- define "alloy.normalize" -}}
{{- $_ := mergeOverwrite .Values.alloy (.Values.agent | default dict) -}}
{{- $fallbacks := dict
  "alloy" (dict "resources" dict "storage" dict "storagePath" "/var/lib/alloy" "listenAddr" "0.0.0.0" "listenScheme" "HTTP"
                "timeoutSeconds" 1 "enableHttpServerPort" false "clustering" dict "mounts" dict)
  "alloy.clustering" (dict "keysSecret" dict "portName" "http")
  "alloy.configMap" (dict "create" false "files" dict "folder" false)
  "controller" (dict "dnsPolicy" "ClusterFirst" "hostNetwork" false "minReadySeconds" 0 "parallelRollout" false
                     "podAnnotations" dict "replicas" 1 "revisionHistoryLimit" 10 "spread" "soft"
                     "autoscaling" dict "podDisruptionBudget" dict "volumes" dict)
  "controller.autoscaling" (dict "horizontal" dict "vertical" dict)
  "" (dict "configReloader" dict "ingress" dict "networkPolicy" dict "serviceMonitor" dict)
  "service" (dict "type" "ClusterIP" "internalTrafficPolicy" "Cluster" "externalTrafficPolicy" "Cluster")
  "serviceAccount" (dict "create" false)
  "networkPolicy" (dict "policyTypes" list "egress" list)
-}}
{{- range $path, $keys := $fallbacks -}}
  {{- $section := $.Values -}}
  {{- range splitList "." $path | compact }}{{ $section = index $section . }}{{ end -}}
  {{- range $key, $fallback := $keys -}}
    {{- if kindIs "invalid" (index $section $key) }}{{ $_ := set $section $key $fallback }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- /* Includes a helper once and keeps its result, because many others ask for it: (list $ "NAME"). */}}
{{- define "alloy.cached" -}}
{{- $top := index . 0 }}{{ $name := index . 1 -}}
{{- if not (hasKey $top $name) }}{{ $_ := set $top $name (include $name $top) }}{{ end -}}
{{- get $top $name -}}
{{- end }}

{{- /* The value of a flag in `alloy.extraArgs`, "true" if it has none, or nothing: (list $ "NAME"). The last one counts. */}}
{{- define "alloy.extraFlag" -}}
{{- $name := printf "--%s" (index . 1) -}}
{{- $value := "" -}}
{{- $previous := "" -}}
{{- range (index . 0).Values.alloy.extraArgs -}}
  {{- if eq . $name }}{{ $value = "true" -}}
  {{- else if hasPrefix (print $name "=") . }}{{ $value = trimPrefix (print $name "=") . -}}
  {{- else if and (eq $previous $name) (not (hasPrefix "-" .)) }}{{ $value = . -}}
  {{- end -}}
  {{- $previous = . -}}
{{- end -}}
{{- $value -}}
{{- end }}

{{- /* A quantity of Kubernetes (`100m`, `1.5Gi`) or a size of the agent (`4GiB`) as a number. 0 if it is not set. */}}
{{- define "alloy.quantity" -}}
{{- $text := . | default 0 | toString | trimSuffix "B" -}}
{{- $unit := regexFind "[a-zA-Z]*$" $text -}}
{{- $factors := dict "m" 0.001 "k" 1e3 "K" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824
  "Ti" 1099511627776 "Pi" 1125899906842624 -}}
{{- mulf (trimSuffix $unit $text | float64) (get $factors $unit | default 1) -}}
{{- end }}

{{- /* "true" if a text uses Helm's objects or helpers, or escapes braces from Helm. The agent's templates do neither. */}}
{{- define "alloy.usesHelm" -}}
{{- $objects := `\{\{[^}]*(\B\.(Values|Release|Chart|Capabilities|Files|Template)\.|\$\.Values\b|index \.Values\b|(include|template) "alloy\.)` -}}
{{- $escapes := "\\{\\{-?\\s*(printf?\\s+(\"%s\"\\s+)?)?(\"[^\"]*|`[^`]*)\\{\\{" -}}
{{- if or (regexMatch $objects .) (regexMatch $escapes .) }}true{{ end -}}
{{- end }}

{{- /* A value as YAML, expanded if it is written for Helm: (list $ VALUE). */}}
{{- define "alloy.expanded" -}}
{{- $text := index . 1 | toYaml -}}
{{- if include "alloy.usesHelm" $text }}{{ tpl $text (index . 0) }}{{ else }}{{ $text }}{{ end -}}
{{- end }}
