{{- include "alloy.normalize" . }}
{{- $rules := include "alloy.rules" . | fromYaml }}
{{- $name := include "alloy.fullname" . }}
{{- if .Values.rbac.create }}
{{- with empty .Values.rbac.namespaces | ternary (concat $rules.rules $rules.clusterRules) list }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- include "alloy.labels" $ | nindent 4 }}
rules: {{- toYaml . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "alloy.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "alloy.serviceAccount" $ }}
    namespace: {{ include "alloy.namespace" $ }}
{{- end }}
{{- range empty $rules.rules | ternary list .Values.rbac.namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels: {{- include "alloy.labels" $ | nindent 4 }}
rules: {{- toYaml $rules.rules | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels: {{- include "alloy.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "alloy.serviceAccount" $ }}
    namespace: {{ include "alloy.namespace" $ }}
{{- end }}
{{- end }}
