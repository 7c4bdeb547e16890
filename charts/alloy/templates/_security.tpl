{{/* The users and privileges of the containers. The chart decides only the fields that are `auto`. */}}

{{- /* Why the agent needs root, as it has in Grafana's chart, or nothing. */}}
{{- define "alloy.reasonForRoot" -}}
{{- $alloy := .Values.alloy -}}
{{- $controller := .Values.controller -}}
{{- $own := $alloy.securityContext | default dict -}}
{{- $storage := include "alloy.storage" . | fromYaml -}}
{{- $initWrites := false -}}
{{- range $container := $controller.initContainers -}}
  {{- range .volumeMounts -}}
    {{- if and (eq .name $storage.name) (not (include "alloy.isUnprivileged" $container)) }}{{ $initWrites = true }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- if include "alloy.mountsNode" . }}it mounts folders of the node
{{- else if or $own.privileged (without (($own.capabilities).add | default list) "NET_BIND_SERVICE") }}privileges and capabilities work only for root
{{- else if $controller.hostPID }}it sees the processes of the node
{{- else if and $controller.hostNetwork (include "alloy.networkPrivileges" . | fromYaml) }}it pings or opens a port below 1024 on the node's network
{{- else if $initWrites }}an init container prepares its folder as root
{{- else if include "alloy.writesOutsideVolumes" . }}otelcol.exporter.file writes outside the volumes
{{- end -}}
{{- end }}

{{- define "alloy.mountsNode" -}}
{{- $found := or (include "alloy.readsNodeLogs" .) .Values.alloy.storage.hostPath -}}
{{- range $volume := .Values.controller.volumes.extra -}}
  {{- range $.Values.alloy.mounts.extra -}}
    {{- if and $volume.hostPath (eq .name $volume.name) }}{{ $found = true }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- if $found }}true{{ end -}}
{{- end }}

{{- /* As YAML: the capabilities that the agent needs for the network, each with the sysctl that replaces it in a pod's own network. */}}
{{- define "alloy.networkPrivileges" -}}
{{- $lowest := int .Values.alloy.listenPort -}}
{{- range .Values.alloy.extraPorts }}{{ $lowest = min $lowest (int .targetPort) }}{{ end -}}
{{- if lt $lowest 1024 }}
NET_BIND_SERVICE: { name: net.ipv4.ip_unprivileged_port_start, value: "0" }
{{- end }}
{{- if regexMatch `prober\W+icmp` (include "alloy.configText" .) }}
NET_RAW: { name: net.ipv4.ping_group_range, value: "0 65535" }
{{- end }}
{{- end }}

{{- define "alloy.writesOutsideVolumes" -}}
{{- range regexFindAll `otelcol\.exporter\.file\s*"[^"]*"\s*\{[^{}]*?path\s*=\s*"[^"]*` (include "alloy.configText" .) -1 -}}
  {{- $path := regexFind `[^"]*$` . -}}
  {{- $isInside := regexMatch `^/(tmp|dev)/` $path | or (hasPrefix $.Values.alloy.storagePath $path) -}}
  {{- range $.Values.alloy.mounts.extra }}{{ if hasPrefix .mountPath $path }}{{ $isInside = true }}{{ end }}{{ end -}}
  {{- if not $isInside }}true{{ end -}}
{{- end -}}
{{- end }}

{{- /* "true" if one of the user's containers is written to run without root. Others run as the user of their image. */}}
{{- define "alloy.isUnprivileged" -}}
{{- $own := .securityContext | default dict -}}
{{- if and (ne (toString $own.runAsUser) "0") (or $own.runAsUser $own.runAsNonRoot (eq (toString $own.allowPrivilegeEscalation) "false")) }}true{{ end -}}
{{- end }}

{{- /* The agent's uid if the values choose it, "non-root" if they only exclude root, or nothing. */}}
{{- define "alloy.chosenUser" -}}
{{- $pod := .Values.global.podSecurityContext | default dict -}}
{{- $own := .Values.alloy.securityContext | default dict -}}
{{- /* For the node's logs, 65532 and runAsNonRoot of the pod are no choice: `helm upgrade --reuse-values` passes them as defaults. */}}
{{- if and (include "alloy.readsNodeLogs" .) (has (toString $pod.runAsUser) (list "auto" "65532")) }}{{ $pod = dict }}{{ end -}}
{{- if not (kindIs "invalid" $own.runAsUser) }}{{ int64 $own.runAsUser }}
{{- else if not (has (toString $pod.runAsUser) (list "auto" "<nil>")) }}{{ int64 $pod.runAsUser }}
{{- else if eq (kindIs "bool" $own.runAsNonRoot | ternary $own.runAsNonRoot $pod.runAsNonRoot | toString) "true" }}non-root
{{- end -}}
{{- end }}

{{- /* As YAML: the security contexts `pod` and `agent`, the user's `initContainers` and `extraContainers` with theirs, and
       `reasonForRoot` if the chart has chosen root. */}}
{{- define "alloy.security" }}{{ include "alloy.cached" (list . "alloy.chooseSecurity") }}{{ end }}
{{- define "alloy.chooseSecurity" -}}
{{- $pod := deepCopy (.Values.global.podSecurityContext | default dict) -}}
{{- $agent := deepCopy (.Values.alloy.securityContext | default dict) -}}
{{- $chosen := include "alloy.chosenUser" . -}}
{{- $readsNodeLogs := include "alloy.readsNodeLogs" . -}}
{{- if and $readsNodeLogs (has (toString $pod.runAsUser) (list "auto" "65532")) (has $chosen (list "" "0")) -}}
  {{- $_ := mergeOverwrite $pod (dict "runAsNonRoot" "auto" "runAsUser" "auto" "runAsGroup" "auto") -}}
{{- end -}}
{{- $reason := empty $chosen | ternary (include "alloy.reasonForRoot" .) "" -}}
{{- $isRoot := or (ne $reason "") (eq $chosen "0") -}}
{{- $unprivileged := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 -}}
{{- $root := dict "runAsNonRoot" false "runAsUser" 0 "runAsGroup" 0 -}}
{{- $user := $isRoot | ternary $root $unprivileged | deepCopy -}}
{{- /* The group root may read the logs of pods. */}}
{{- if include "alloy.mountsNode" . }}{{ $_ := set $user "runAsGroup" 0 }}{{ end -}}

{{- /* The user is set for the whole pod if it suits all containers, and otherwise for each container. */}}
{{- $found := deepCopy (pick .Values.controller "initContainers" "extraContainers") -}}
{{- $wishes := list (list $agent $user nil) -}}
{{- $suitsAll := true -}}
{{- range concat ($found.initContainers | default list) ($found.extraContainers | default list) -}}
  {{- $own := .securityContext | default dict -}}
  {{- $wish := include "alloy.isUnprivileged" . | empty | ternary dict ($isRoot | ternary $unprivileged $user) -}}
  {{- if and $isRoot $readsNodeLogs (not $own.runAsNonRoot) }}{{ $wish = $root }}{{ end -}}
  {{- $suitsAll = and $suitsAll (deepEqual $wish $user) -}}
  {{- $wishes = append $wishes (list $own $wish .) -}}
{{- end -}}
{{- range $field, $value := $user -}}
  {{- if ne (toString (index $pod $field)) "auto" -}}
  {{- else if $suitsAll -}}
    {{- $_ := set $pod $field $value -}}
  {{- else -}}
    {{- $_ := unset $pod $field -}}
    {{- range $wishes -}}
      {{- $own := index . 0 -}}
      {{- if and (index . 1) (kindIs "invalid" (index $own $field)) -}}
        {{- $_ := set $own $field (index . 1 $field) -}}
        {{- with index . 2 }}{{ $_ := set . "securityContext" $own }}{{ end -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- $network := include "alloy.networkPrivileges" . | fromYaml -}}
{{- if and $network (not .Values.controller.hostNetwork) (not $pod.sysctls) -}}
  {{- $sysctls := list -}}
  {{- range $network }}{{ $sysctls = append $sysctls . }}{{ end -}}
  {{- $_ := set $pod "sysctls" $sysctls -}}
{{- end -}}
{{- include "alloy.decidePrivileges" (list . $agent $chosen $reason) -}}
{{- toYaml (merge (dict "pod" $pod "agent" $agent "reasonForRoot" $reason) $found) -}}
{{- end }}

{{- /* Replaces `auto` in the agent's security context: (list $ CONTEXT CHOSEN_USER REASON_FOR_ROOT). */}}
{{- define "alloy.decidePrivileges" -}}
{{- $top := index . 0 }}{{ $agent := index . 1 }}{{ $chosen := index . 2 }}{{ $reason := index . 3 -}}
{{- $capabilities := $agent.capabilities | default dict -}}
{{- $added := $capabilities.add | default list -}}
{{- if eq (toString $agent.allowPrivilegeEscalation) "auto" -}}
  {{- $_ := set $agent "allowPrivilegeEscalation" (or $agent.privileged (has "SYS_ADMIN" $added) (has "CAP_SYS_ADMIN" $added) | empty | not) -}}
{{- end -}}
{{- if eq (toString $agent.readOnlyRootFilesystem) "auto" -}}
  {{- $_ := set $agent "readOnlyRootFilesystem" (include "alloy.writesOutsideVolumes" $top | empty) -}}
{{- end -}}
{{- $isAuto := eq (toString $capabilities.drop) "auto" -}}
{{- if and $isAuto (or (eq $chosen "0") $agent.privileged (and (not $chosen) (not $top.Values.global.podSecurityContext))) -}}
  {{- /* The user has asked for root or for the user of the image, and gets the runtime's capabilities. */}}
  {{- $_ := unset $capabilities "drop" -}}
  {{- if not $capabilities }}{{ $_ := unset $agent "capabilities" }}{{ end -}}
{{- else if $isAuto -}}
  {{- $_ := set $capabilities "drop" (list "ALL") -}}
{{- end -}}
{{- /* Root needs DAC_OVERRIDE for the files of other users: the node's logs, and what uid 65532 has stored on a lasting volume. */}}
{{- $hasOldFiles := and (include "alloy.storage" $top | fromYaml).lasts (not (include "alloy.readsNodeLogs" $top)) -}}
{{- if and $reason $capabilities.drop (or $isAuto $hasOldFiles) -}}
  {{- $network := $top.Values.controller.hostNetwork | ternary (include "alloy.networkPrivileges" $top | fromYaml | keys | sortAlpha) list -}}
  {{- $_ := set $capabilities "add" (concat $added (list "DAC_OVERRIDE") $network | uniq) -}}
{{- end -}}
{{- end }}
