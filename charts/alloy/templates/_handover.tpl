{{/* A Deployment without clustering: a pod that stops hands its undelivered data to another one, and the pods share only pushed data and the targets of sums. */}}

{{- /* "true" if the pods share their work, also by a flag of the user. */}}
{{- define "alloy.isClustered" -}}
{{- if or .Values.alloy.clustering.enabled (eq (include "alloy.extraFlag" (list . "cluster.enabled")) "true") }}true{{ end -}}
{{- end }}

{{- /* "true" if the pods hand over without that. */}}
{{- define "alloy.handsOver" }}{{ include "alloy.cached" (list . "alloy.chooseHandover") }}{{ end }}
{{- define "alloy.chooseHandover" -}}
{{- $alloy := .Values.alloy -}}
{{- if and (eq .Values.controller.type "deployment") (not (include "alloy.isClustered" .)) (include "alloy.isStorageEphemeral" .) -}}
  {{- /* The chart opens no port by itself on a node, nor one without keys in a pod whose HTTP port the user has protected. */}}
  {{- $isProtected := or (include "alloy.hasPassword" .) (eq (upper $alloy.listenScheme) "HTTPS") (include "alloy.listensOnLoopback" .) -}}
  {{- $default := not (or .Values.controller.hostNetwork (and $isProtected (not (include "alloy.hasOwnKeys" .)))) -}}
  {{- if kindIs "invalid" $alloy.clustering.handover | ternary $default $alloy.clustering.handover }}true{{ end -}}
{{- end -}}
{{- end }}

{{- /* The port of the handover. It is not the HTTP port, which a load balancer or an Ingress may expose. */}}
{{- define "alloy.handoverPort" -}}
{{- $named := list -}}
{{- $others := toJson (list .Values.controller.extraContainers .Values.controller.initContainers .Values.alloy.extraEnv) -}}
{{- range regexFindAll `\b\d{2,5}\b` (print (include "alloy.configText" .) $others) -1 }}{{ $named = append $named (atoi .) }}{{ end -}}
{{- include "alloy.freePort" (list . (uniq $named)) -}}
{{- end }}

{{- /* The variables that turn it on. They are no flags, so that an older image starts with them, and works alone. */}}
{{- define "alloy.handoverEnv" -}}
- name: ALLOY_CLUSTER_HANDOVER_ADDRESS
  value: {{ include "alloy.fullname" . }}-handover.{{ include "alloy.namespace" . }}:{{ include "alloy.handoverPort" . }}
- name: ALLOY_CLUSTER_ADVERTISE_ADDRESS
  valueFrom:
    fieldRef:
      fieldPath: status.podIP
{{- with include "alloy.keysFile" . }}
- name: ALLOY_CLUSTER_KEYS_FILE
  value: {{ . }}
{{- end }}
{{- end }}
