{{/* Values that cannot work stop the rendering. Values that work, but perhaps not as the user expects, are warnings. */}}

{{- define "alloy.check" -}}
{{- $alloy := .Values.alloy -}}
{{- $controller := .Values.controller -}}
{{- $type := $controller.type -}}
{{- $horizontal := include "alloy.autoscaling" . | fromYaml -}}
{{- $budget := $controller.podDisruptionBudget -}}
{{- /* A warning is not enough here: the user believes that claims keep the data, and would get a DaemonSet without them. */}}
{{- range $key, $section := dict "alloy.controller" $alloy.controller "alloy.volumeClaimTemplates" $alloy "volumeClaimTemplates" .Values.AsMap -}}
  {{- if and (kindIs "map" $section) $section.volumeClaimTemplates (not $controller.volumeClaimTemplates) (not $alloy.alloy) -}}
    {{- $remedy := eq $key "alloy.controller" | ternary "controller. Write it beside `alloy:` and not below it" "controller.volumeClaimTemplates" -}}
    {{- fail (printf "%s has no effect, so no claim would hold the write-ahead logs: use %s:\n\nalloy:\n  clustering:\n    enabled: true\ncontroller:\n  type: statefulset\n  volumeClaimTemplates: ..." $key $remedy) -}}
  {{- end -}}
{{- end -}}
{{- if and $alloy.stagedRollout (not .Values.configReloader.enabled) -}}
  {{- fail "alloy.stagedRollout needs configReloader.enabled: the running pods try a new configuration, and without it they never read one" -}}
{{- end -}}
{{- if and $alloy.clustering.zoneAware (not $alloy.clustering.enabled) -}}
  {{- fail "alloy.clustering.zoneAware needs alloy.clustering.enabled: without a cluster, each pod scrapes all its targets" -}}
{{- end -}}
{{- if and $alloy.clustering.zoneAware .Values.rbac.create .Values.rbac.namespaces -}}
  {{- fail "alloy.clustering.zoneAware reads the nodes, which the Roles of rbac.namespaces cannot allow: remove one of the two, or set rbac.create=false and bind a role of your own" -}}
{{- end -}}
{{- if and (eq $type "daemonset") $budget.enabled -}}
  {{- fail "controller.podDisruptionBudget needs controller.type=statefulset or deployment: draining a node does not evict a DaemonSet's pod" -}}
{{- end -}}
{{- if and (include "alloy.hasDisruptionBudget" .) $budget.minAvailable $budget.maxUnavailable -}}
  {{- fail "controller.podDisruptionBudget has minAvailable and maxUnavailable: Kubernetes takes one of them" -}}
{{- end -}}
{{- if and $controller.autoscaling.horizontal.enabled $horizontal.externalHPA -}}
  {{- fail "controller.autoscaling.horizontal: `enabled` makes an autoscaler, `externalHPA` says that another one is there; set one of them" -}}
{{- end -}}
{{- if include "alloy.hasAutoscaler" . -}}
  {{- if gt (int $horizontal.minReplicas) (int $horizontal.maxReplicas) -}}
    {{- fail "controller.autoscaling.horizontal: minReplicas is above maxReplicas" -}}
  {{- end -}}
  {{- range $name, $percent := dict "cpu" $horizontal.targetCPUUtilizationPercentage "memory" $horizontal.targetMemoryUtilizationPercentage -}}
    {{- if and $percent (not (get ($alloy.resources.requests | default dict) $name)) -}}
      {{- fail (printf "controller.autoscaling.horizontal looks at %s in percent of the request: set alloy.resources.requests.%s" $name $name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if and $alloy.configMap.create (hasKey $alloy.configMap.files (include "alloy.config-map.key" .)) -}}
  {{- fail "alloy.configMap.files has the name of the configuration itself: put its text into alloy.configMap.content" -}}
{{- end -}}
{{- if and $alloy.configMap.create $alloy.configMap.folder (not (include "alloy.files" . | fromYaml)) -}}
  {{- fail "alloy.configMap.folder needs alloy.configMap.files or .content" -}}
{{- end -}}
{{- if and $alloy.clustering.keysSecret.name (not $alloy.clustering.enabled) (not (include "alloy.handsOver" .)) -}}
  {{- fail "alloy.clustering.keysSecret needs alloy.clustering.enabled=true" -}}
{{- end -}}
{{- if and $alloy.storage.hostPath (ne $type "daemonset") -}}
  {{- fail (printf "alloy.storage.hostPath needs controller.type=daemonset, and it is %s: two pods on a node would use one folder" $type) -}}
{{- end -}}
{{- if and (.Values.podMonitor).enabled (not $alloy.enableHttpServerPort) -}}
  {{- fail "podMonitor needs alloy.enableHttpServerPort" -}}
{{- end -}}
{{- if hasSuffix "-minimal" (include "alloy.image" .) -}}
  {{- range list "loki.source.journal" "import.git" -}}
    {{- if include "alloy.hasComponent" (list (include "alloy.configText" $) (regexQuoteMeta .)) -}}
      {{- fail (printf "%s needs programs that the minimal image does not have: remove `-minimal` from image.tag" .) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- include "alloy.checkPod" . -}}
{{- end }}

{{- /* The API server or the kubelet would refuse these pods, with a message that does not name the values. */}}
{{- define "alloy.checkPod" -}}
{{- $security := include "alloy.security" . | fromYaml -}}
{{- $agent := mergeOverwrite (deepCopy $security.pod) $security.agent -}}
{{- if and $agent.runAsNonRoot (eq (toString $agent.runAsUser) "0") -}}
  {{- fail "runAsUser: 0 contradicts runAsNonRoot: true: remove one of them from alloy.securityContext or global.podSecurityContext" -}}
{{- end -}}
{{- $volumes := list -}}
{{- range include "alloy.volumes" . | fromYamlArray }}{{ $volumes = append $volumes .name }}{{ end -}}
{{- range include "alloy.claims" . | fromYamlArray }}{{ $volumes = append $volumes .metadata.name }}{{ end -}}
{{- range .Values.alloy.mounts.extra -}}
  {{- if not (has .name $volumes) -}}
    {{- fail (printf "alloy.mounts.extra names the volume %s, which does not exist: add it to controller.volumes.extra, or to controller.volumeClaimTemplates with controller.type=statefulset" .name) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- /* As a YAML list: all warnings. They are in the notes and, for tools that do not show these, in an annotation of the workload. */}}
{{- define "alloy.warnings" -}}
{{- $lines := print (include "alloy.keyWarnings" .) (include "alloy.valueWarnings" .) | splitList "\n" | compact -}}
{{- range list "alloy.storage" "alloy.budget" "alloy.discovery" -}}
  {{- $lines = concat $lines ((include . $ | fromYaml).warnings | default list) -}}
{{- end -}}
{{- toYaml $lines -}}
{{- end }}

{{- /* One line for each value that the chart ignores or replaces. */}}
{{- define "alloy.valueWarnings" -}}
{{- $alloy := .Values.alloy -}}
{{- $controller := .Values.controller -}}
{{- $horizontal := include "alloy.autoscaling" . | fromYaml -}}
{{- $text := include "alloy.configText" . -}}
{{- if include "alloy.namesGrafanasImage" . }}
image.repository={{ .Values.image.repository }} is Grafana's program, which does not work with this chart. The pods use {{ include "alloy.image" . }} instead: set image.registry, image.repository and image.tag to your image.
{{- else if regexMatch `:v1\.\d+\.\d+` (include "alloy.image" .) }}
image.tag={{ .Values.image.tag }} looks like a version of Grafana's program. Unless your image has this tag, remove image.tag.
{{- end }}
{{- $security := include "alloy.security" . | fromYaml -}}
{{- $agent := mergeOverwrite (deepCopy $security.pod) $security.agent -}}
{{- if and $agent.runAsNonRoot (not $agent.runAsUser) (not (hasSuffix "-minimal" (include "alloy.image" .))) (not (.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}
runAsNonRoot without runAsUser works only if the platform assigns a user, because the image runs as root: set global.podSecurityContext.runAsUser, or use the minimal image.
{{- end }}
{{- if not (or (include "alloy.isClustered" .) (contains "ALLOY_CLUSTER_ENABLED" (toJson $alloy.extraEnv)) (contains "cluster.enabled" (toJson $alloy.command))) }}
  {{- $code := regexReplaceAll (include "alloy.stringPattern" .) $text `""` -}}
  {{- if regexMatch `(^|[\s{])clustering\s*\{[^}]*\benabled\s*=\s*true\b` $code }}
The configuration has a clustering block, but the pods form no cluster, so each of them does all the work: set alloy.clustering.enabled=true.
  {{- end }}
  {{- $hasReplicas := and (ne $controller.type "daemonset") (or (include "alloy.isScaled" .) (gt (int $controller.replicas) 1)) -}}
  {{- if and $hasReplicas (regexMatch `(^|[\s{])aggregate\s*\{` $code) }}
The configuration has an aggregate block, and several replicas run without a cluster, so each adds its own sum and queries count a target several times: set alloy.clustering.enabled=true, and give the component a clustering block.
  {{- end }}
{{- end }}
{{- if and $alloy.stagedRollout (not $alloy.clustering.enabled) (not (include "alloy.handsOver" .)) }}
alloy.stagedRollout without alloy.clustering.enabled lets all pods try a new configuration at the same time, each for itself.
{{- end }}
{{- if and $alloy.stagedRollout (not (include "alloy.storage" . | fromYaml).lasts) }}
alloy.stagedRollout keeps the last good configuration on an emptyDir, so after a refusal, a pod that is replaced stays unready, and replacing all pods at once makes them run the refused ConfigMap: use controller.volumeClaimTemplates.
{{- end }}
{{- if and (include "alloy.handsOver" .) (eq (toString ($controller.updateStrategy).type) "Recreate") }}
controller.updateStrategy.type=Recreate stops all pods together, so none can take the undelivered data of another: use RollingUpdate.
{{- else if and (include "alloy.handsOver" .) (has (toString (($controller.updateStrategy).rollingUpdate).maxSurge) (list "0" "0%")) (eq (int $controller.replicas) 1) (not (include "alloy.isScaled" .)) }}
controller.updateStrategy.rollingUpdate.maxSurge=0 stops the only pod first, so the next one may be too late to take its undelivered data: set it to 1.
{{- end }}
{{- if and $controller.volumeClaimTemplates (ne $controller.type "statefulset") }}
controller.volumeClaimTemplates has no effect in a {{ include "alloy.kind" . }}: it needs controller.type=statefulset.
{{- end }}
{{- if and (eq $controller.type "daemonset") (include "alloy.isScaled" .) }}
controller.autoscaling has no effect, because a DaemonSet has one pod on each node: it needs controller.type=statefulset or deployment.
{{- else if and $horizontal.enabled (not (or $horizontal.targetCPUUtilizationPercentage $horizontal.targetMemoryUtilizationPercentage)) }}
controller.autoscaling.horizontal needs targetCPUUtilizationPercentage or targetMemoryUtilizationPercentage; without them, Kubernetes aims at 80% of the CPU request.
{{- end }}
{{- if and (not $alloy.configMap.create) (or $alloy.configMap.content $alloy.configMap.files) }}
alloy.configMap.content and .files have no effect, because the ConfigMap {{ include "alloy.configMap" . }} has its own content: set alloy.configMap.create=true to use them.
{{- end }}
{{- if and (regexMatch `env\(\s*"HOSTNAME"` $text) (not (include "alloy.hostnameIsNode" .)) (not (contains `"name":"HOSTNAME"` (toJson $alloy.extraEnv))) }}
HOSTNAME is the pod's name in a {{ include "alloy.kind" . }}, and the node's name in Grafana's chart. For the node's name, read K8S_NODE_NAME in the configuration.
{{- end }}
{{- if and (include "alloy.hasComponent" (list $text `loki\.source\.podlogs`)) (not (.Capabilities.APIVersions.Has "monitoring.grafana.com/v1alpha2")) }}
loki.source.podlogs needs the CRD of PodLogs. If the cluster does not have it, apply podlogs-crd.yaml from the chart's folder.
{{- end }}
{{- if and .Values.serviceMonitor.enabled (not .Values.service.enabled) }}
serviceMonitor has no effect without service.enabled; podMonitor needs no Service.
{{- end }}
{{- if .Values.ingress.enabled }}
  {{- $ports := include "alloy.servesHttp" . | empty | ternary list (list (int $alloy.listenPort)) -}}
  {{- range $alloy.extraPorts }}{{ $ports = append $ports (int .port) }}{{ end -}}
  {{- if not (and .Values.service.enabled (has (int .Values.ingress.faroPort) $ports)) }}
ingress.faroPort={{ .Values.ingress.faroPort }} is no port of the Service: add it to alloy.extraPorts, or take alloy.listenPort.
  {{- end }}
{{- end }}
{{- if and .Values.networkPolicy.enabled (not (include "alloy.hasNetworkPolicy" .)) }}
networkPolicy.flavor={{ .Values.networkPolicy.flavor }} creates no policy: use kubernetes.
{{- end }}
{{- if and .Values.rbac.namespaces .Values.rbac.clusterRules }}
rbac.clusterRules has no effect with rbac.namespaces: leave one of them out.
{{- end }}
{{- end }}
