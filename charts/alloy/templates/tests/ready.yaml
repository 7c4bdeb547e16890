{{- include "alloy.normalize" . }}
{{- if and .Values.service.enabled .Values.alloy.enableHttpServerPort }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "alloy.fullname" . }}-test
  namespace: {{ include "alloy.namespace" . }}
  labels:
    app.kubernetes.io/name: {{ include "alloy.fullname" . }}-test
    app.kubernetes.io/instance: {{ .Release.Name }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- with .Values.global.image.pullSecrets | default .Values.image.pullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: ready
      image: {{ include "alloy.image" . }}
      imagePullPolicy: {{ .Values.global.image.pullPolicy | default .Values.image.pullPolicy }}
      args:
        - tools
        - ready
        - --insecure-skip-verify
        - {{ .Values.alloy.listenScheme | lower }}://{{ include "alloy.fullname" . }}.{{ include "alloy.namespace" . }}:{{ .Values.alloy.listenPort }}/-/ready
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
{{- end }}
