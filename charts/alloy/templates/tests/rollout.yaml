{{- /* Waits until the agents have read the ConfigMap, and fails if they refuse it. It has no password for the block `auth`. */}}
{{- include "alloy.normalize" . }}
{{- $alloy := .Values.alloy }}
{{- $hasAuth := regexMatch `(^|\s)auth\s*\{` (include "alloy.configText" .) }}
{{- if and $alloy.configMap.check .Values.service.enabled $alloy.enableHttpServerPort (not $hasAuth) (not (include "alloy.hasOwnCommand" .)) }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "alloy.fullname" . }}-test-rollout
  namespace: {{ include "alloy.namespace" . }}
  labels:
    app.kubernetes.io/name: {{ include "alloy.fullname" . }}-test
    app.kubernetes.io/instance: {{ .Release.Name }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- include "alloy.hookPod" . | nindent 2 }}
  containers:
    - name: doctor
      {{- include "alloy.hookContainer" . | nindent 6 }}
      args:
        - doctor
        {{- /* Helm waits five minutes for a test. */}}
        - --wait=280s
        - --only-configuration
        - --expect={{ hasSuffix ".alloy" (include "alloy.config-map.key" .) | ternary "/etc/alloy" (include "alloy.configPath" .) }}
        - --insecure-skip-verify
        - --url={{ $alloy.listenScheme | lower }}://{{ include "alloy.fullname" . }}.{{ include "alloy.namespace" . }}:{{ $alloy.listenPort }}
      volumeMounts:
        - name: config
          mountPath: /etc/alloy
  volumes:
    - name: config
      configMap:
        name: {{ include "alloy.configMap" . }}
{{- end }}
