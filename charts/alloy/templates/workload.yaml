{{- include "alloy.normalize" . }}
{{- include "alloy.check" . }}
{{- $controller := .Values.controller }}
{{- $type := $controller.type }}
{{- $annotations := deepCopy ($controller.extraAnnotations | default dict) }}
{{- with include "alloy.warnings" . | fromYamlArray }}{{ $_ := set $annotations "alloy/warnings" (join "\n" .) }}{{ end }}
{{- $claims := include "alloy.claims" . | fromYamlArray }}
{{- $strategy := $controller.updateStrategy }}
{{- if and (eq $type "deployment") (not $strategy) (include "alloy.storage" . | fromYaml).lasts }}
  {{- /* The old pod locks the folder, so a new pod beside it would never get ready. */}}
  {{- $strategy = dict "type" "RollingUpdate" "rollingUpdate" (dict "maxSurge" 0 "maxUnavailable" 1) }}
{{- end }}
apiVersion: apps/v1
kind: {{ include "alloy.kind" . }}
{{ include "alloy.metadata" (list . (include "alloy.fullname" .) $controller.extraLabels $annotations) }}
spec:
  {{- if and (ne $type "daemonset") (not (include "alloy.isScaled" .)) }}
  replicas: {{ $controller.replicas }}
  {{- end }}
  {{- if eq $type "statefulset" }}
  {{- /* This field cannot change, and Grafana's chart names another Service. The agent does not depend on it. */}}
  {{- $existing := lookup "apps/v1" "StatefulSet" (include "alloy.namespace" .) (include "alloy.fullname" .) }}
  serviceName: {{ ($existing.spec).serviceName | default (include "alloy.clusterService" .) }}
  podManagementPolicy: {{ $controller.parallelRollout | ternary "Parallel" "OrderedReady" }}
  {{- if and $controller.enableStatefulSetAutoDeletePVC $claims }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Delete
    whenScaled: Delete
  {{- end }}
  {{- end }}
  minReadySeconds: {{ $controller.minReadySeconds }}
  revisionHistoryLimit: {{ $controller.revisionHistoryLimit }}
  {{- with $strategy }}
  {{ eq $type "deployment" | ternary "strategy" "updateStrategy" }}: {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    matchLabels: {{- include "alloy.selectorLabels" . | nindent 6 }}
  template: {{- include "alloy.pod" . | nindent 4 }}
  {{- with $claims }}
  volumeClaimTemplates:
    {{- range . }}
    - {{ mergeOverwrite (dict "apiVersion" "v1" "kind" "PersistentVolumeClaim") (deepCopy .) | toYaml | nindent 6 | trim }}
    {{- end }}
  {{- end }}
