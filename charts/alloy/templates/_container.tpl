{{/* The agent's container. */}}

{{- define "alloy.args" -}}
{{- $alloy := .Values.alloy -}}
{{- $host := trimAll "[]" $alloy.listenAddr -}}
{{- $host = contains ":" $host | ternary (printf "[%s]" $host) $host -}}
{{- $service := include "alloy.clusterService" . -}}
{{- $memberPort := include "alloy.memberPort" . | int -}}
- run
- {{ include "alloy.configPath" . }}
- --storage.path={{ (include "alloy.storage" . | fromYaml).path }}
- --storage.max-size={{ (include "alloy.budget" . | fromYaml).size }}
- --server.http.listen-addr={{ $host }}:{{ $alloy.listenPort }}
{{- if ne ($alloy.uiPathPrefix | default "/") "/" }}
- --server.http.ui-path-prefix={{ $alloy.uiPathPrefix }}
{{- end }}
{{- if $alloy.clustering.enabled }}
- --cluster.enabled=true
- --cluster.node-name={{ include "alloy.memberName" . }}
{{- if not (include "alloy.extraFlag" (list . "cluster.advertise-interfaces")) }}
- --cluster.advertise-address=$(POD_IP)
{{- end }}
{{- if eq $memberPort (int $alloy.listenPort) }}
- --cluster.join-addresses={{ $service }}
{{- else }}
{{- /* The second address finds the members that still use the HTTP port during an upgrade. */}}
- --cluster.join-addresses={{ $service }},{{ $service }}:{{ $alloy.listenPort }}
- --cluster.listen-addr={{ $host | default "0.0.0.0" }}:{{ $memberPort }}
{{- end }}
{{- with $alloy.clustering.name }}
- --cluster.name={{ . }}
{{- end }}
{{- with include "alloy.keysFile" . }}
- --cluster.keys-file={{ . }}
{{- end }}
{{- end }}
{{- with $alloy.extraArgs }}
{{ toYaml . }}
{{- end }}
{{- /* The chart has read the user's path, and may have added a folder for the pod. */}}
{{- if include "alloy.extraFlag" (list . "storage.path") }}
- --storage.path={{ (include "alloy.storage" . | fromYaml).path }}
{{- end }}
{{- end }}

{{- /* "true" if HOSTNAME is the node's name. Elsewhere it stays the pod's name, because exporters use it as the label `instance`, which
       must differ between two pods on one node. A configuration that compares it with the name of a node gets that. */}}
{{- define "alloy.hostnameIsNode" -}}
{{- if or (eq .Values.controller.type "daemonset") (regexMatch `(?i)node.*env\(\s*"HOSTNAME"` (include "alloy.configText" .)) }}true{{ end -}}
{{- end }}

{{- /* The chart's variables and the user's. Server-side apply refuses a name that appears twice, so the user's replace the chart's. */}}
{{- define "alloy.env" -}}
{{- $extra := .Values.alloy.extraEnv | default list -}}
{{- $names := list -}}
{{- range $extra }}{{ $names = append $names .name }}{{ end -}}
{{- $own := list -}}{{- $last := list -}}
{{- range include "alloy.ownEnv" . | fromYamlArray -}}
  {{- if has .name $names -}}
  {{- else if has (.value | default "" | trimPrefix "$(" | trimSuffix ")") $names -}}
    {{- /* A reference works only after the variable that it names. */}}
    {{- $last = append $last . -}}
  {{- else }}{{ $own = append $own . }}{{ end -}}
{{- end -}}
{{- concat $own $extra $last | toYaml -}}
{{- end }}

{{- /* IMPORTANT: none may come from a ConfigMap or a Secret. The kubelet asks the API server for these at each start of the container,
       so a crashed agent would stay down while the API server is away. A mounted file stays on the node. */}}
{{- define "alloy.ownEnv" -}}
- name: K8S_NODE_NAME
  valueFrom:
    fieldRef:
      fieldPath: spec.nodeName
{{- if include "alloy.hostnameIsNode" . }}
- name: HOSTNAME
  valueFrom:
    fieldRef:
      fieldPath: spec.nodeName
{{- end }}
{{- if eq (include "alloy.discovery" . | fromYaml).scope "node" }}
- name: ALLOY_DISCOVERY_NODE
  valueFrom:
    fieldRef:
      fieldPath: spec.nodeName
{{- end }}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: POD_IP
  valueFrom:
    fieldRef:
      fieldPath: status.podIP
{{- if and .Values.alloy.clustering.enabled .Values.alloy.clustering.zoneLabel }}
- name: ALLOY_CLUSTER_ZONE
  valueFrom:
    fieldRef:
      fieldPath: metadata.labels['{{ .Values.alloy.clustering.zoneLabel }}']
{{- end }}
{{- if not .Values.configReloader.enabled }}
- name: ALLOY_CONFIG_WATCH
  value: "false"
{{- end }}
{{- if .Values.alloy.stagedRollout }}
- name: ALLOY_CONFIG_STAGED_ROLLOUT
  value: "true"
{{- end }}
{{- if .Values.alloy.clustering.zoneAware }}
- name: ALLOY_CLUSTER_KUBERNETES_ZONES
  value: "true"
{{- end }}
{{- if include "alloy.handsOver" . }}
{{ include "alloy.handoverEnv" . }}
{{- else if include "alloy.hasKeepers" . }}
{{ include "alloy.keepersEnv" . }}
{{- end }}
{{- if include "alloy.allowsGeneratedKey" . }}
- name: ALLOY_CLUSTER_OPTIONAL_KEYS_FILE
  value: /etc/alloy-cluster/keys
{{- end }}
{{- with include "alloy.installation" . }}
- name: ALLOY_CLUSTER_INSTALLATION
  value: {{ . }}
{{- end }}
{{- if include "alloy.initialSizeMap" . }}
- name: ALLOY_CLUSTER_INITIAL_SIZE_FILE
  value: /etc/alloy-initial-size/members
{{- end }}
{{- with (include "alloy.budget" . | fromYaml).volumeSize }}
- name: ALLOY_STORAGE_VOLUME_SIZE
  value: {{ . }}
{{- end }}
{{- if not (or .Values.alloy.storage.maxSize (include "alloy.extraFlag" (list . "storage.max-size")) (include "alloy.storage" . | fromYaml).isClaim) }}
- name: ALLOY_STORAGE_KEEP_FREE
  value: "true"
{{- end }}
{{- $isEphemeral := include "alloy.isStorageEphemeral" . }}
{{- if $isEphemeral }}
- name: ALLOY_STORAGE_EPHEMERAL
  value: "true"
{{- end }}
{{- if or .Values.alloy.clustering.enabled $isEphemeral }}
{{- /* The rest of the grace period is for a preStop hook, the last sync, and leaving the cluster. */}}
{{- $grace := .Values.controller.terminationGracePeriodSeconds | default 90 | int }}
- name: ALLOY_CLUSTER_LEAVE_TIMEOUT
  value: {{ max (sub $grace 15) (div $grace 2) }}s
{{- end }}
{{- end }}

{{- /* The resources. A default request gives way to a smaller limit. */}}
{{- define "alloy.resources" -}}
{{- $resources := pick .Values.alloy.resources "claims" "limits" "requests" | deepCopy -}}
{{- range $name, $default := dict "cpu" "100m" "memory" "128Mi" -}}
  {{- $limit := get ($resources.limits | default dict) $name -}}
  {{- $isDefault := eq (get ($resources.requests | default dict) $name | toString) $default -}}
  {{- if and $limit $isDefault (lt (include "alloy.quantity" $limit | float64) (include "alloy.quantity" $default | float64)) -}}
    {{- $_ := set $resources.requests $name $limit -}}
  {{- end -}}
{{- end -}}
{{- toYaml $resources -}}
{{- end }}

{{- define "alloy.ports" -}}
{{- $alloy := .Values.alloy -}}
{{- $memberPort := include "alloy.memberPort" . | int -}}
{{- if or (include "alloy.servesHttp" .) $alloy.clustering.enabled }}
- name: http-metrics
  containerPort: {{ $alloy.listenPort }}
  protocol: TCP
{{- end }}
{{- if $alloy.clustering.enabled }}
- name: {{ include "alloy.portName" (list . "gossip") }}
  containerPort: {{ $alloy.listenPort }}
  protocol: UDP
{{- /* Only TCP is declared, for the reason in service-cluster.yaml. */}}
{{- if ne $memberPort (int $alloy.listenPort) }}
- name: {{ include "alloy.portName" (list . "members") }}
  containerPort: {{ $memberPort }}
  protocol: TCP
{{- end }}
{{- end }}
{{- range $alloy.extraPorts }}
- name: {{ .name }}
  containerPort: {{ .targetPort }}
  protocol: {{ .protocol | default "TCP" }}
  {{- with .hostPort }}
  hostPort: {{ . }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* A probe of /-/ready, with the user's fields over the chart's: (list $ CHARTS_FIELDS USERS_FIELDS). */}}
{{- define "alloy.readyProbe" -}}
{{- $alloy := (index . 0).Values.alloy -}}
{{- $probe := merge (dict "timeoutSeconds" $alloy.timeoutSeconds) (index . 1) -}}
{{- $given := pick (index . 2 | default dict) "exec" "grpc" "httpGet" "tcpSocket" "failureThreshold" "initialDelaySeconds" "periodSeconds"
  "successThreshold" "terminationGracePeriodSeconds" "timeoutSeconds" -}}
{{- /* A probe has exactly one action. */}}
{{- if not (or $given.exec $given.grpc $given.tcpSocket) -}}
  {{- $_ := set $probe "httpGet" (dict "path" "/-/ready" "port" (int $alloy.listenPort) "scheme" $alloy.listenScheme) -}}
{{- end -}}
{{- mergeOverwrite $probe $given | toYaml -}}
{{- end }}

{{- define "alloy.container" -}}
{{- $alloy := .Values.alloy -}}
name: alloy
image: {{ include "alloy.image" . }}
imagePullPolicy: {{ .Values.global.image.pullPolicy | default .Values.image.pullPolicy }}
{{- with $alloy.command }}
command: {{- toYaml . | nindent 2 }}
{{- end }}
args: {{- include "alloy.args" . | nindent 2 }}
env: {{- include "alloy.env" . | nindent 2 }}
{{- with $alloy.envFrom }}
envFrom: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with include "alloy.ports" . | trim }}
ports: {{- . | nindent 2 }}
{{- end }}
{{- /* The kubelet cannot reach a server on loopback, and would restart the agent when this probe fails. */}}
{{- if and $alloy.enableHttpServerPort $alloy.startupFailureThreshold (not (include "alloy.listensOnLoopback" .)) }}
{{- $fields := dict "periodSeconds" 5 "failureThreshold" $alloy.startupFailureThreshold }}
startupProbe: {{- include "alloy.readyProbe" (list . $fields $alloy.startupProbe) | nindent 2 }}
{{- end }}
{{- if $alloy.enableHttpServerPort }}
{{- $fields := empty $alloy.initialDelaySeconds | ternary dict (pick $alloy "initialDelaySeconds") }}
readinessProbe: {{- include "alloy.readyProbe" (list . $fields $alloy.readinessProbe) | nindent 2 }}
{{- end }}
{{- with $alloy.livenessProbe }}
livenessProbe: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $alloy.lifecycle }}
lifecycle: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with include "alloy.resources" . | fromYaml }}
resources: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.alloy.resizePolicy }}
resizePolicy: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with (include "alloy.security" . | fromYaml).agent }}
securityContext: {{- toYaml . | nindent 2 }}
{{- end }}
volumeMounts: {{- include "alloy.mounts" . | nindent 2 }}
{{- end }}
