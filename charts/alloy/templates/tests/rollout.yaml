{{- /* Waits until the agents have read the ConfigMap, and fails if they refuse it. Where it cannot ask that, as without a password for the
       block `auth`, it only waits until an agent is ready. */}}
{{- include "alloy.normalize" . }}
{{- $alloy := .Values.alloy }}
{{- if and .Values.service.enabled $alloy.enableHttpServerPort }}
{{- $url := printf "%s://%s.%s:%d" (lower $alloy.listenScheme) (include "alloy.fullname" .) (include "alloy.namespace" .) (int $alloy.listenPort) }}
{{- /* Helm waits five minutes for a test. */}}
{{- $container := dict "name" "ready" "args" (list "tools" "ready" "--seconds=280" "--insecure-skip-verify" (print $url "/-/ready")) }}
{{- $volumes := list }}
{{- if and $alloy.configMap.check (not (include "alloy.hasPassword" .)) (not (include "alloy.hasOwnCommand" .)) }}
  {{- $expected := hasSuffix ".alloy" (include "alloy.config-map.key" .) | ternary "/etc/alloy" (include "alloy.configPath" .) }}
  {{- $arguments := list "doctor" "--wait=280s" "--only-configuration" (print "--expect=" $expected) "--insecure-skip-verify" (print "--url=" $url) }}
  {{- $container = dict "name" "doctor" "args" $arguments "volumeMounts" (list (dict "name" "config" "mountPath" "/etc/alloy")) }}
  {{- $volumes = list (dict "name" "config" "configMap" (dict "name" (include "alloy.configMap" .))) }}
{{- end }}
{{- $name := printf "%s-test" (include "alloy.fullname" .) }}
{{- $pod := include "alloy.hookPod" (list . $name $container $volumes) | fromYaml }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "alloy.hashedName" (list $name $pod.spec) }}
  namespace: {{ include "alloy.namespace" . }}
  labels: {{- toYaml $pod.metadata.labels | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec: {{- toYaml $pod.spec | nindent 2 }}
{{- end }}
