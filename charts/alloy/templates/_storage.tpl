{{/* Where logs and positions are, and how much space they may take. */}}

{{- define "alloy.readsNodeLogs" -}}
{{- if or .Values.alloy.mounts.varlog .Values.alloy.mounts.dockercontainers }}true{{ end -}}
{{- end }}

{{- /* The name of one of the chart's volumes, with a prefix if the user has one of that name: (list $ "NAME"). */}}
{{- define "alloy.volumeName" -}}
{{- $controller := (index . 0).Values.controller -}}
{{- $name := index . 1 -}}
{{- range concat ($controller.volumes.extra | default list) ($controller.volumeClaimTemplates | default list) -}}
  {{- if eq (.name | default (.metadata).name) $name }}chart-{{ end -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{- /* As a YAML list: the claims of each pod. Only a StatefulSet has them. */}}
{{- define "alloy.claims" -}}
{{- eq .Values.controller.type "statefulset" | ternary .Values.controller.volumeClaimTemplates nil | default list | toYaml -}}
{{- end }}

{{- /* As YAML: the user's mount that contains a path, or nothing: (list $ "PATH"). It has `name`, `mountPath`, `isWritable`, `emptyDir`
       with its settings, `lasts` if it outlives the pod, `isClaim`, and `isShared` if several pods may see the same folder. */}}
{{- define "alloy.mountOf" -}}
{{- $top := index . 0 -}}
{{- $controller := $top.Values.controller -}}
{{- $path := printf "%s/" (index . 1) -}}
{{- $mount := dict -}}
{{- range $top.Values.alloy.mounts.extra -}}
  {{- $at := printf "/%s" .mountPath | clean -}}
  {{- if and (hasPrefix (printf "%s/" $at) $path) (gt (len $at) (len ($mount.mountPath | default ""))) -}}
    {{- $mount = merge (dict "mountPath" $at) . -}}
  {{- end -}}
{{- end -}}
{{- if $mount -}}
  {{- $volume := dict -}}
  {{- range $controller.volumes.extra }}{{ if eq .name $mount.name }}{{ $volume = . }}{{ end }}{{ end -}}
  {{- $isOfPod := hasKey $volume "ephemeral" -}}
  {{- range include "alloy.claims" $top | fromYamlArray }}{{ if eq .metadata.name $mount.name }}{{ $isOfPod = true }}{{ end }}{{ end -}}
  {{- $isEmptyDir := and (not $isOfPod) (or (hasKey $volume "emptyDir") (le (len $volume) 1)) -}}
  {{- $isDaemonSet := eq $controller.type "daemonset" -}}
  {{- $several := or $isDaemonSet (gt (int $controller.replicas) 1) (include "alloy.isScaled" $top) -}}
  {{- $isSeparate := or $isOfPod $isEmptyDir $mount.subPathExpr (and $isDaemonSet $volume.hostPath) -}}
  {{- $isReadOnly := or $mount.readOnly ($volume.persistentVolumeClaim).readOnly ($volume.csi).readOnly
    (pick $volume "configMap" "secret" "projected" "downwardAPI" "image") -}}
  {{- toYaml (dict "name" $mount.name "mountPath" $mount.mountPath "isWritable" (not $isReadOnly) "emptyDir" $volume.emptyDir
    "lasts" (not $isEmptyDir) "isClaim" (or $isOfPod (hasKey $volume "persistentVolumeClaim"))
    "isShared" (and (not $isSeparate) (not (empty $several)))) -}}
{{- end -}}
{{- end }}

{{- /* As YAML: `path` for --storage.path, the volume's `name`, `lasts`, `isClaim`, `emptyDir` and `warnings`. If the chart mounts the
       volume, `isMounted` is false; if it also defines it, `volume` has the definition.
       IMPORTANT: the order of the choices decides where an upgraded release looks for its data. */}}
{{- define "alloy.storage" }}{{ include "alloy.cached" (list . "alloy.chooseStorage") }}{{ end }}
{{- define "alloy.chooseStorage" -}}
{{- $alloy := .Values.alloy -}}
{{- $controller := .Values.controller -}}
{{- $path := include "alloy.extraFlag" (list . "storage.path") | default $alloy.storagePath | printf "/%s" | clean -}}
{{- $own := include "alloy.mountOf" (list . $path) | fromYaml -}}
{{- $isDefault := eq $path "/var/lib/alloy" -}}
{{- /* A mount of the node's /var/lib is there to be read, although it contains the default path. */}}
{{- $candidate := and $own.isWritable (or $own.isClaim (not $isDefault)) (merge (dict "path" $path) $own) -}}
{{- if and $isDefault (not $candidate) -}}
  {{- /* Values for Grafana's chart leave storagePath out, and mount their volume at its default. */}}
  {{- $there := include "alloy.mountOf" (list . "/tmp/alloy") | fromYaml -}}
  {{- if and $there.isWritable (or $there.lasts (eq $there.mountPath "/tmp/alloy")) }}{{ $candidate = merge (dict "path" "/tmp/alloy") $there }}{{ end -}}
{{- end -}}
{{- $mounted := dict -}}
{{- range $alloy.mounts.extra }}{{ $_ := set $mounted .name true }}{{ end -}}
{{- $claims := list -}}
{{- range include "alloy.claims" . | fromYamlArray -}}
  {{- if not (hasKey $mounted .metadata.name) }}{{ $claims = append $claims .metadata.name }}{{ end -}}
{{- end -}}
{{- $name := include "alloy.volumeName" (list . "storage") -}}
{{- $warnings := list -}}
{{- $hostPath := $alloy.storage.hostPath -}}
{{- if and (not $hostPath) (eq $controller.type "daemonset") (include "alloy.readsNodeLogs" .) -}}
  {{- $hostPath = printf "/var/lib/alloy/%s-%s" (include "alloy.namespace" .) (include "alloy.fullname" .) -}}
  {{- /* The kubelet creates this folder for root. Another user can write there only if an init container changes its owner. */}}
  {{- $isPrepared := regexMatch (printf `"name":"%s"` $name) (toJson $controller.initContainers) -}}
  {{- if not (or $isPrepared (has (include "alloy.chosenUser" .) (list "" "0"))) -}}
    {{- if not $candidate -}}
      {{- $warnings = append $warnings (printf "Only root can write to a new folder on the node, so positions are on an emptyDir, and a new pod reads the logs again. If the agent's user owns %s on every node, set alloy.storage.hostPath to it." $hostPath) -}}
    {{- end -}}
    {{- $hostPath = "" -}}
  {{- end -}}
{{- end -}}

{{- $found := dict -}}
{{- if eq ($own.mountPath | default "") $path -}}
  {{- $found = merge (dict "isMounted" true) $own -}}
  {{- if not $own.isWritable }}{{ fail (printf "the volume %s is read-only, but the agent writes to %s: make it writable in alloy.mounts.extra, or change alloy.storagePath" $own.name $path) }}{{ end -}}
  {{- if $own.isShared -}}
    {{- $warnings = append $warnings (printf "Pods that share the volume %s cannot all use %s: only the first one starts. Use controller.type=statefulset with controller.volumeClaimTemplates." $own.name $path) -}}
  {{- end -}}
{{- else if $claims -}}
  {{- $found = dict "name" (first $claims) "lasts" true "isClaim" true -}}
{{- else if $hostPath -}}
  {{- $found = dict "name" $name "lasts" true "volume" (dict "hostPath" (dict "path" $hostPath "type" "DirectoryOrCreate")) -}}
{{- else if and $candidate (not (and $candidate.isShared (eq $controller.type "deployment"))) -}}
  {{- $found = merge (dict "isMounted" true) $candidate -}}
  {{- if $found.isShared }}{{ $_ := set $found "path" (printf "%s/%s" $found.path (include "alloy.memberName" .)) }}{{ end -}}
{{- else -}}
  {{- $emptyDir := empty $alloy.storage.emptyDirSizeLimit | ternary dict (dict "sizeLimit" $alloy.storage.emptyDirSizeLimit) -}}
  {{- $found = dict "name" $name "emptyDir" $emptyDir "volume" (dict "emptyDir" $emptyDir) -}}
{{- end -}}

{{- /* The runtime cannot create a mount point inside a read-only volume. The data is in the same volume wherever it is mounted. */}}
{{- if and $own (not $own.isWritable) }}{{ $path = "/alloy-data" }}{{ end -}}

{{- if and $candidate $candidate.lasts (ne $candidate.name $found.name) -}}
  {{- $advice := and $candidate.isShared (eq $controller.type "deployment") | ternary "the pods of a Deployment cannot share it. Use controller.type=statefulset" (printf "another volume takes precedence. To use it, set alloy.storagePath=%s" $candidate.mountPath) -}}
  {{- $warnings = append $warnings (printf "The volume %s does not hold the write-ahead logs, because %s." $candidate.name $advice) -}}
{{- else if not $found.lasts -}}
  {{- range $alloy.mounts.extra -}}
    {{- $other := include "alloy.mountOf" (list $ (clean .mountPath)) | fromYaml -}}
    {{- if and $other.isClaim $other.isWritable -}}
      {{- $warnings = append $warnings (printf "The claim %s does not hold the write-ahead logs. If it should, set alloy.storagePath=%s." .name .mountPath) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $ofOthers := toJson (list $controller.initContainers $controller.extraContainers) -}}
{{- range without $claims $found.name -}}
  {{- if not (contains (printf `"name":"%s"` .) $ofOthers) -}}
    {{- $warnings = append $warnings (printf "The claim %s of controller.volumeClaimTemplates is mounted nowhere: add it to alloy.mounts.extra, or leave it out." .) -}}
  {{- end -}}
{{- end -}}
{{- toYaml (merge $found (dict "path" $path "warnings" $warnings)) -}}
{{- end }}

{{- /* As YAML: the `spec` of the claim that the pod gets for its storage, and `isEphemeral` if it can be deleted with the pod. It is
       nothing for other volumes. */}}
{{- define "alloy.storageClaim" -}}
{{- $name := (include "alloy.storage" . | fromYaml).name -}}
{{- $found := dict -}}
{{- range .Values.controller.volumes.extra -}}
  {{- if and (eq .name $name) .ephemeral }}{{ $found = dict "spec" (.ephemeral.volumeClaimTemplate).spec "isEphemeral" true }}{{ end -}}
{{- end -}}
{{- range include "alloy.claims" . | fromYamlArray -}}
  {{- if eq .metadata.name $name }}{{ $found = dict "spec" .spec "isEphemeral" $.Values.controller.enableStatefulSetAutoDeletePVC }}{{ end -}}
{{- end -}}
{{- toYaml $found -}}
{{- end }}

{{- /* "true" if the storage can be deleted with the pod. */}}
{{- define "alloy.isStorageEphemeral" -}}
{{- if or (not (include "alloy.storage" . | fromYaml).lasts) (include "alloy.storageClaim" . | fromYaml).isEphemeral }}true{{ end -}}
{{- end }}

{{- /* The MiB without which the agent does not start: 80 for each log. An exporter of OTLP has a log for each of the three signals. */}}
{{- define "alloy.budgetMiBMin" -}}
{{- $text := include "alloy.configText" . -}}
{{- $logs := add (regexFindAll `\bendpoint\s*\{` $text -1 | len) (regexFindAll `otelcol\.exporter\.(otlp|otlphttp|loadbalancing)\s*"` $text -1 | len | mul 3) -}}
{{- if include "alloy.hasUnseenConfig" . }}{{ $logs = add $logs 5 }}{{ end -}}
{{- max 1 (mul $logs 80) -}}
{{- end }}

{{- define "alloy.mebibytes" -}}
{{- mod . 1024 | empty | ternary (printf "%dGiB" (div . 1024)) (printf "%dMiB" .) -}}
{{- end }}

{{- /* As YAML: `size` for --storage.max-size, `volumeSize` for --storage.volume-size, and `warnings`. A share of the file system is right
       only for a claim, and within its size: an emptyDir is on the node's disk, and the kubelet evicts the pod when it exceeds a limit. */}}
{{- define "alloy.budget" }}{{ include "alloy.cached" (list . "alloy.chooseBudget") }}{{ end }}
{{- define "alloy.chooseBudget" -}}
{{- $storage := include "alloy.storage" . | fromYaml -}}
{{- $given := .Values.alloy.storage.maxSize | default "" -}}
{{- $size := $given | default (empty $storage.isClaim | ternary "4GiB" "80%") -}}
{{- $warnings := list -}}
{{- $room := 0.0 -}}
{{- if not $storage.lasts -}}
  {{- $limits := .Values.alloy.resources.limits | default dict -}}
  {{- $inMemory := eq (toString ($storage.emptyDir).medium) "Memory" -}}
  {{- /* Files in memory count as the container's memory, and the agent needs the other half. */}}
  {{- $ofPod := $inMemory | ternary (divf (include "alloy.quantity" $limits.memory) 2) (include "alloy.quantity" (get $limits "ephemeral-storage") | float64) -}}
  {{- $room = include "alloy.quantity" ($storage.emptyDir).sizeLimit | float64 -}}
  {{- if and $ofPod (or (not $room) (lt $ofPod $room)) }}{{ $room = $ofPod }}{{ end -}}
{{- end -}}
{{- if $room -}}
  {{- $roomMiB := divf $room 1048576 -}}
  {{- if or (not $given) (hasSuffix "%" $given) -}}
    {{- $mib := divf (mulf $roomMiB ($given | default "80%" | trimSuffix "%")) 100 | int64 -}}
    {{- $size = include "alloy.mebibytes" (max (include "alloy.budgetMiBMin" .) $mib) -}}
  {{- end -}}
  {{- if gt (include "alloy.quantity" $size | float64) $room -}}
    {{- $warnings = list (printf "The write-ahead logs may take %s, but the volume %s has room for %dMiB, so the pod can be evicted while an endpoint is down. Raise the size limit of the emptyDir or alloy.resources.limits, or lower alloy.storage.maxSize." $size $storage.name (int64 $roomMiB)) -}}
  {{- end -}}
{{- end -}}
{{- $volumeSize := "" -}}
{{- $claimed := ((((include "alloy.storageClaim" . | fromYaml).spec).resources).requests).storage -}}
{{- $share := include "alloy.extraFlag" (list . "storage.max-size") | default $size -}}
{{- if and $claimed (hasSuffix "%" $share) -}}
  {{- $needed := div (mul (include "alloy.budgetMiBMin" .) 100) (trimSuffix "%" $share | max 1) | add1 -}}
  {{- $volumeSize = include "alloy.mebibytes" (max $needed (divf (include "alloy.quantity" $claimed) 1048576 | int64)) -}}
{{- end -}}
{{- toYaml (dict "size" $size "volumeSize" $volumeSize "warnings" $warnings) -}}
{{- end }}

{{- /* "true" if the chart adds a volume for /tmp, because the root file system is read-only. */}}
{{- define "alloy.addsTmp" -}}
{{- $own := include "alloy.mountOf" (list . "/tmp") | fromYaml -}}
{{- if not (or $own (eq (include "alloy.storage" . | fromYaml).path "/tmp")) }}true{{ end -}}
{{- end }}

{{- define "alloy.mounts" -}}
{{- $storage := include "alloy.storage" . | fromYaml -}}
- name: config
  mountPath: /etc/alloy
  readOnly: true
{{- if not $storage.isMounted }}
- name: {{ $storage.name }}
  mountPath: {{ $storage.path }}
{{- end }}
{{- if include "alloy.addsTmp" . }}
- name: {{ include "alloy.volumeName" (list . "tmp") }}
  mountPath: /tmp
{{- end }}
{{- if include "alloy.mountsKeys" . }}
- name: {{ include "alloy.volumeName" (list . "cluster-keys") }}
  mountPath: /etc/alloy-cluster
  readOnly: true
{{- end }}
{{- if include "alloy.initialSizeMap" . }}
- name: {{ include "alloy.volumeName" (list . "initial-size") }}
  mountPath: /etc/alloy-initial-size
  readOnly: true
{{- end }}
{{- if .Values.alloy.mounts.varlog }}
- name: varlog
  mountPath: /var/log
  readOnly: true
{{- end }}
{{- if .Values.alloy.mounts.dockercontainers }}
- name: dockercontainers
  mountPath: /var/lib/docker/containers
  readOnly: true
{{- end }}
{{- with .Values.alloy.mounts.extra }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "alloy.volumes" -}}
{{- $storage := include "alloy.storage" . | fromYaml -}}
{{- $mounts := toJson (list .Values.alloy.mounts.extra .Values.controller.initContainers .Values.controller.extraContainers) -}}
{{- $tmp := include "alloy.volumeName" (list . "tmp") -}}
{{- $name := include "alloy.volumeName" (list . "storage") -}}
- name: config
  configMap:
    name: {{ include "alloy.configMap" . }}
{{- /* The user's mounts may name the chart's volumes, also if the agent does not need them. */}}
{{- if or (include "alloy.addsTmp" .) (contains (printf `"name":"%s"` $tmp) $mounts) }}
- name: {{ $tmp }}
  {{- if include "alloy.hasComponent" (list (include "alloy.configText" .) `otelcol\.exporter\.file`) }}
  emptyDir: {}
  {{- else }}
  emptyDir:
    sizeLimit: 64Mi
  {{- end }}
{{- end }}
{{- if or $storage.volume (contains (printf `"name":"%s"` $name) $mounts) }}
- name: {{ $name }}
  {{- $storage.volume | default (dict "emptyDir" dict) | toYaml | nindent 2 }}
{{- end }}
{{- if include "alloy.mountsKeys" . }}
- name: {{ include "alloy.volumeName" (list . "cluster-keys") }}
  secret:
    {{- with .Values.alloy.clustering.keysSecret.name }}
    secretName: {{ . }}
    defaultMode: 0440
    {{- else }}
    {{- /* With the default mode, the agent can read the file also in a pod without fsGroup. No other container mounts it. */}}
    secretName: {{ include "alloy.generatedSecret" . }}
    optional: true
    {{- end }}
{{- end }}
{{- with include "alloy.initialSizeMap" . }}
- name: {{ include "alloy.volumeName" (list $ "initial-size") }}
  configMap:
    name: {{ . }}
{{- end }}
{{- if .Values.alloy.mounts.varlog }}
- name: varlog
  hostPath:
    path: /var/log
{{- end }}
{{- if .Values.alloy.mounts.dockercontainers }}
- name: dockercontainers
  hostPath:
    path: /var/lib/docker/containers
{{- end }}
{{- with .Values.controller.volumes.extra }}
{{ toYaml . }}
{{- end }}
{{- end }}
