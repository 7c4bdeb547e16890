{{/* Names, labels, the image. */}}

{{- define "alloy.name" -}}
{{- .Values.nameOverride | default .Chart.Name | trunc 63 | trimSuffix "-" -}}
{{- end }}

{{- define "alloy.chart" -}}
{{- printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" -}}
{{- end }}

{{- define "alloy.fullname" -}}
{{- $name := .Values.nameOverride | default .Chart.Name -}}
{{- $full := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) -}}
{{- .Values.fullnameOverride | default $full | trunc 50 | trimSuffix "-" -}}
{{- end }}

{{- define "alloy.namespace" -}}
{{- .Values.namespaceOverride | default .Release.Namespace -}}
{{- end }}

{{- /* The headless Service: peers are found by it, pods of a StatefulSet have names in it. */}}
{{- define "alloy.clusterService" -}}
{{- include "alloy.fullname" . }}-cluster
{{- end }}

{{- /* The ConfigMap with the number of pods that a new cluster waits for. That of a DaemonSet is unknown. */}}
{{- define "alloy.initialSizeMap" -}}
{{- if and .Values.alloy.clustering.enabled (ne .Values.controller.type "daemonset") }}{{ include "alloy.fullname" . }}-initial-size{{ end -}}
{{- end }}

{{- /* The name that keeps other releases out of the cluster, whatever `clustering.name` is. A release that joins other addresses
       than its own Service has none, because it means to meet others. */}}
{{- define "alloy.installation" -}}
{{- $service := include "alloy.clusterService" . -}}
{{- $namespace := include "alloy.namespace" . -}}
{{- $join := include "alloy.extraFlag" (list . "cluster.join-addresses") | default $service -}}
{{- $own := printf `^(dns\w*\+)?(_[\w-]+\._\w+\.)?%s(\.%s(\.svc[\w.-]*)?)?(:\d+)?$` $service $namespace -}}
{{- if and .Values.alloy.clustering.enabled (regexMatch $own $join) }}{{ $namespace }}/{{ include "alloy.fullname" . }}{{ end -}}
{{- end }}

{{- /* The name of one of the chart's ports, with a prefix if `alloy.extraPorts` has one of that name: (list $ "NAME"). */}}
{{- define "alloy.portName" -}}
{{- $name := index . 1 -}}
{{- range (index . 0).Values.alloy.extraPorts }}{{ if eq .name $name }}chart-{{ end }}{{ end -}}
{{- $name -}}
{{- end }}

{{- define "alloy.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "alloy.fullname" .) "default") -}}
{{- end }}

{{- define "alloy.configMap" -}}
{{- .Values.alloy.configMap.name | default (include "alloy.fullname" .) -}}
{{- end }}

{{- define "alloy.config-map.key" -}}
{{- .Values.alloy.configMap.key | default "config.alloy" -}}
{{- end }}

{{- /* Users' templates call these by the names that they have in Grafana's chart. */}}
{{- define "alloy.serviceAccountName" }}{{ include "alloy.serviceAccount" . }}{{ end }}
{{- define "alloy.config-map.name" }}{{ include "alloy.configMap" . }}{{ end }}

{{- /* The name of a member, as a reference to a variable of its container. */}}
{{- define "alloy.memberName" -}}
$({{ eq .Values.controller.type "daemonset" | ternary "K8S_NODE_NAME" "POD_NAME" }})
{{- end }}

{{- define "alloy.kind" -}}
{{- get (dict "statefulset" "StatefulSet" "deployment" "Deployment" "daemonset" "DaemonSet") .Values.controller.type -}}
{{- end }}

{{- /* What never changes: selectors and claims of a running release can't. */}}
{{- define "alloy.selectorLabels" -}}
app.kubernetes.io/name: {{ include "alloy.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "alloy.labels" -}}
{{ include "alloy.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ include "alloy.chart" . }}
{{- end }}

{{- /* The metadata of an object: (list $ "NAME" labels annotations). */}}
{{- define "alloy.metadata" -}}
{{- $root := index . 0 -}}
metadata:
  name: {{ index . 1 }}
  namespace: {{ include "alloy.namespace" $root }}
  labels:
    {{- mergeOverwrite (include "alloy.labels" $root | fromYaml) (index . 2 | default dict) | toYaml | nindent 4 }}
  {{- with index . 3 }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{- define "alloy.namesGrafanasImage" -}}
{{- if hasSuffix "grafana/alloy" .Values.image.repository }}true{{ end -}}
{{- end }}

{{- define "alloy.image" -}}
{{- $image := .Values.image -}}
{{- /* Many values files are a copy of Grafana's defaults. Of its image, only a registry of the user's own is kept. */}}
{{- if include "alloy.namesGrafanasImage" . -}}
  {{- $image = dict "repository" "alloy" "registry" (regexReplaceAll `^(.*\.)?docker\.io$` ($image.registry | default "") "") -}}
{{- end -}}
{{- with .Values.global.image.registry | default $image.registry }}{{ . }}/{{ end -}}
{{- $image.repository }}
{{- with $image.digest }}@sha256:{{ trimPrefix "sha256:" . }}{{ else }}:{{ $image.tag | default .Chart.AppVersion }}{{ end -}}
{{- end }}
