{{/* The pod, the same for all three kinds of workload. */}}

{{- define "alloy.placement" -}}
{{- $hard := eq .Values.controller.spread "hard" -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "alloy.selectorLabels" . | fromYaml)) -}}
{{- $affinity := deepCopy (.Values.controller.affinity | default dict) -}}
{{- if or $affinity (eq .Values.controller.spread "none") -}}
{{- else if $hard -}}
  {{- $_ := set $affinity "podAntiAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term)) -}}
{{- else if ne .Values.controller.type "daemonset" -}}
  {{- $_ := set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term))) -}}
{{- end -}}
{{- $tolerations := .Values.controller.tolerations | default list -}}
{{- if (include "alloy.discovery" . | fromYaml).addsToleration -}}
  {{- $tolerations = append $tolerations (dict "operator" "Exists") -}}
  {{- $_ := mergeOverwrite $affinity (include "alloy.realLinuxNodes" . | fromYaml) -}}
{{- end -}}
{{- with $tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $affinity }}
affinity: {{- toYaml . | nindent 2 }}
{{- end }}
{{- if .Values.controller.topologySpreadConstraints }}
topologySpreadConstraints: {{- toYaml .Values.controller.topologySpreadConstraints | nindent 2 }}
{{- else if and (ne .Values.controller.spread "none") (ne .Values.controller.type "daemonset") }}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: {{ $hard | ternary "DoNotSchedule" "ScheduleAnyway" }}
    labelSelector: {{- toYaml $term.labelSelector | nindent 6 }}
{{- end }}
{{- end }}

{{- define "alloy.pod" -}}
{{- $controller := .Values.controller -}}
{{- $security := include "alloy.security" . | fromYaml -}}
{{- $annotations := deepCopy $controller.podAnnotations -}}
{{- if and (not .Values.configReloader.enabled) .Values.alloy.configMap.create -}}
  {{- $_ := set $annotations "checksum/config" (include "alloy.files" . | sha256sum) -}}
{{- end -}}
metadata:
  annotations:
    {{- merge (dict "kubectl.kubernetes.io/default-container" "alloy") $annotations | toYaml | nindent 4 }}
  labels:
    {{- merge (include "alloy.selectorLabels" . | fromYaml) ($controller.podLabels | default dict) | toYaml | nindent 4 }}
spec:
  serviceAccountName: {{ include "alloy.serviceAccount" . }}
  automountServiceAccountToken: {{ include "alloy.hasToken" . }}
  {{- with $security.pod }}
  securityContext: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.global.image.pullSecrets | default .Values.image.pullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $controller.priorityClassName }}
  priorityClassName: {{ . }}
  {{- end }}
  {{- if $controller.hostNetwork }}
  hostNetwork: true
  {{- end }}
  {{- if $controller.hostPID }}
  hostPID: true
  {{- end }}
  dnsPolicy: {{ and $controller.hostNetwork (eq $controller.dnsPolicy "ClusterFirst") | ternary "ClusterFirstWithHostNet" $controller.dnsPolicy }}
  {{- with $controller.dnsConfig }}
  dnsConfig: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- /* A Service `alloy-...` would make variables ALLOY_..., which are the agent's flags. */}}
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ $controller.terminationGracePeriodSeconds | default 90 }}
  {{- with .Values.alloy.hostAliases }}
  hostAliases: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $security.initContainers }}
  initContainers: {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - {{ include "alloy.container" . | nindent 6 | trim }}
    {{- with $security.extraContainers }}{{ toYaml . | nindent 4 }}{{ end }}
  volumes: {{- include "alloy.volumes" . | nindent 4 }}
  {{- with $controller.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with include "alloy.placement" . | trim }}
  {{- . | nindent 2 }}
  {{- end }}
{{- end }}
