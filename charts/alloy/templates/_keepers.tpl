{{/* A DaemonSet or StatefulSet without clustering and without a lasting volume: another pod keeps the data of a pod that stops, until
     the next pod with its node or name starts. The pods form no cluster and need no key: they know each other by their Service. */}}

{{- /* "true" if the pods do that. An agent of the previous release would form a cluster instead. */}}
{{- define "alloy.hasKeepers" }}{{ include "alloy.cached" (list . "alloy.chooseKeepers") }}{{ end }}
{{- define "alloy.chooseKeepers" -}}
{{- $controller := .Values.controller -}}
{{- $given := .Values.alloy.clustering.handover -}}
{{- /* The claim of a StatefulSet outlives a rollout, also if it is deleted in a scale-down. */}}
{{- $isLost := and (include "alloy.isStorageEphemeral" .) (not (contains (printf `"name":"%s"` (include "alloy.storage" . | fromYaml).name) (include "alloy.claims" . | fromYamlArray | toJson))) -}}
{{- $isOlder := regexMatch `:v?0\.[1-6]([.@-][^/]*)?$` (include "alloy.image" .) -}}
{{- if and (ne $controller.type "deployment") (not (include "alloy.isClustered" .)) $isLost (not $isOlder) -}}
  {{- /* The chart opens no port by itself on a node. */}}
  {{- if kindIs "invalid" $given | ternary (not $controller.hostNetwork) $given }}true{{ end -}}
{{- end -}}
{{- end }}

{{- define "alloy.keepersService" -}}
{{- include "alloy.fullname" . }}-keepers
{{- end }}

{{- define "alloy.keepersEnv" -}}
- name: ALLOY_CLUSTER_HANDOVER_ADDRESS
  value: {{ include "alloy.keepersService" . }}.{{ include "alloy.namespace" . }}:{{ include "alloy.handoverPort" . }}
- name: ALLOY_CLUSTER_HANDOVER_NAME
  value: {{ include "alloy.memberName" . }}
{{- end }}
