{{/* Keys that have no effect. Grafana's chart ignores them too, so each is a warning that names the right key. */}}

{{- /* The keys of each section. alloy-bin/tests/system/chart.py compares them with values.schema.json. */}}
{{- define "alloy.knownKeys" -}}
"": >-
  agent alloy configReloader controller crds enabled extraObjects fullnameOverride global image ingress nameOverride namespaceOverride
  networkPolicy podMonitor rbac service serviceAccount serviceMonitor
alloy: >-
  clustering command configMap discoveryScope enableHttpServerPort enableReporting envFrom extraArgs extraEnv extraPorts hostAliases
  initialDelaySeconds lifecycle listenAddr listenPort listenScheme livenessProbe mounts readinessProbe resizePolicy resources
  securityContext stabilityLevel stagedRollout startupFailureThreshold startupProbe storage storagePath timeoutSeconds uiPathPrefix
alloy.clustering: enabled handover keysSecret name portName zoneAware zoneLabel
alloy.clustering.keysSecret: generate key name
alloy.configMap: check content create files folder key name tpl
alloy.mounts: dockercontainers extra varlog
alloy.resources: claims limits requests
alloy.storage: emptyDirSizeLimit hostPath maxSize
configReloader: customArgs enabled image resizePolicy resources securityContext
controller: >-
  affinity autoscaling dnsConfig dnsPolicy enableStatefulSetAutoDeletePVC extraAnnotations extraContainers extraLabels hostNetwork hostPID
  initContainers minReadySeconds nodeSelector parallelRollout podAnnotations podDisruptionBudget podLabels priorityClassName replicas
  revisionHistoryLimit spread terminationGracePeriodSeconds tolerations topologySpreadConstraints type updateStrategy
  volumeClaimTemplates volumes
controller.autoscaling: >-
  enabled horizontal maxReplicas minReplicas scaleDown scaleUp targetCPUUtilizationPercentage targetMemoryUtilizationPercentage vertical
controller.autoscaling.horizontal: >-
  enabled externalHPA maxReplicas minReplicas scaleDown scaleUp targetCPUUtilizationPercentage targetMemoryUtilizationPercentage
controller.autoscaling.vertical: enabled recommenders resourcePolicy updatePolicy
controller.podDisruptionBudget: enabled maxUnavailable minAvailable
controller.volumes: extra
crds: create
image: digest distroless pullPolicy pullSecrets registry repository tag
ingress: annotations enabled extraPaths faroPort hosts ingressClassName labels path pathType tls
networkPolicy: egress enabled flavor ingress policyTypes
podMonitor: additionalLabels enabled interval metricRelabelings relabelings tlsConfig
rbac: clusterRules components create namespaces rules secrets
service: annotations clusterIP enabled externalTrafficPolicy internalTrafficPolicy nodePort trafficDistribution type
serviceAccount: additionalLabels annotations automountServiceAccountToken create name
serviceMonitor: additionalLabels enabled interval metricRelabelings relabelings tlsConfig
{{- end }}

{{- /* Names that other charts have, as whole paths or as keys in any section, with the right key. */}}
{{- define "alloy.otherNames" -}}
alloy.configMap.data: alloy.configMap.content
args: alloy.extraArgs
className: ingress.ingressClassName
config: alloy.configMap.content
containerSecurityContext: alloy.securityContext
controller.annotations: controller.extraAnnotations
controller.kind: controller.type
controller.labels: controller.extraLabels
daemonset: controller.type
deployment: controller.type
env: alloy.extraEnv
extraEnvFrom: alloy.envFrom
extraEnvVars: alloy.extraEnv
extraManifests: extraObjects
extraRules: rbac.rules
extraVolumeMounts: alloy.mounts.extra
extraVolumes: controller.volumes.extra
imagePullSecrets: image.pullSecrets
persistence: controller.volumeClaimTemplates
podSecurityContext: global.podSecurityContext
ports: alloy.extraPorts
replicaCount: controller.replicas
serviceMonitor.labels: serviceMonitor.additionalLabels
statefulset: controller.type
strategy: controller.updateStrategy
volumeMounts: alloy.mounts.extra
volumes: controller.volumes.extra
{{- end }}

{{- /* The key that the user probably means, or nothing: (list KNOWN_KEYS "SECTION" "KEY"). */}}
{{- define "alloy.rightKey" -}}
{{- $known := index . 0 }}{{ $section := index . 1 }}{{ $key := index . 2 -}}
{{- $names := include "alloy.otherNames" . | fromYaml -}}
{{- $right := get $names (printf "%s.%s" $section $key) | default (get $names $key) -}}
{{- /* The key goes into regular expressions, which must be valid UTF-8 wherever it is cut. */}}
{{- $key = regexReplaceAll `\W` $key "_" -}}
{{- /* The same key in another section; else a key of this section that differs by a slip of the finger. */}}
{{- $same := printf `(?i)\b%s\b` $key -}}
{{- $similar := list (printf `\b%s\w\b` $key) -}}
{{- range $at := until (gt (len $key) 4 | ternary (sub (min (len $key) 40) 1) 0 | int) -}}
  {{- $similar = append $similar (printf `\b%s\w{1,3}%s\b` (substr 0 $at $key) (substr (add $at 2 | int) -1 $key)) -}}
{{- end -}}
{{- $searches := list (list $section $same) -}}
{{- if not (has $key (list "enabled" "create" "name" "type")) -}}
  {{- range list "alloy" "controller" "" "alloy.mounts" "alloy.configMap" "image" }}{{ $searches = append $searches (list . $same) }}{{ end -}}
{{- else if and (eq $key "type") (has $section (list "" "alloy")) -}}
  {{- $right = "controller.type" -}}
{{- end -}}
{{- $searches = append $searches (list $section (join "|" $similar)) -}}
{{- range $search := $searches -}}
  {{- with and (not $right) (regexFind (last $search) (get $known (first $search))) -}}
    {{- $right = printf "%s.%s" (first $search) . | trimPrefix "." -}}
  {{- end -}}
{{- end -}}
{{- $right -}}
{{- end }}

{{- /* One line for each key without an effect. */}}
{{- define "alloy.keyWarnings" -}}
{{- $known := include "alloy.knownKeys" . | fromYaml -}}
{{- /* The user's own templates may read any key. */}}
{{- $templates := toJson (list .Values.alloy.configMap .Values.extraObjects .Values.ingress .Values.serviceMonitor) -}}
{{- range $section, $keys := $known -}}
  {{- $values := $.Values -}}
  {{- range splitList "." $section | compact }}{{ $values = index $values . | default dict }}{{ end -}}
  {{- range $key, $_ := $values -}}
    {{- $path := printf "%s.%s" $section $key | trimPrefix "." -}}
    {{- if not (or (has $key (splitList " " $keys)) (contains (print ".Values." $path) $templates)) -}}
      {{- $right := include "alloy.rightKey" (list $known $section $key) -}}
      {{- if eq $path "alloy.alloy" }}
alloy.alloy has no effect: these values are for a parent chart. Remove the outer `alloy:`, and move everything below it to the left.
      {{- else if and (eq $section "alloy") $right (eq $right $key) }}
{{ $path }} has no effect: use {{ $key }}. Write `{{ $key }}:` at the start of its line, beside `alloy:` and not below it.
      {{- else if $right }}
{{ $path }} has no effect: use {{ $right }}.
      {{- else }}
{{ $path }} has no effect. The keys {{ if $section }}of {{ $section }}{{ else }}at the top{{ end }} are: {{ replace " " ", " $keys }}.
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}
