{{- /* The key of a new cluster. The Secret is a hook, so no upgrade, rollback or uninstallation touches it: a rollback would otherwise
       undo a rotation of the key. */}}
{{- include "alloy.normalize" . }}
{{- if eq (include "alloy.generatedKey" .) "new" }}
{{- if not (include "without permission to read and write Secrets, set alloy.clustering.keysSecret.name, or .generate=false" .) }}
apiVersion: v1
kind: Secret
{{ include "alloy.metadata" (list . (include "alloy.generatedSecret" .) nil (dict "helm.sh/hook" "pre-install,pre-upgrade")) }}
data:
  keys: {{ printf "1 %s\n" (randBytes 32 | sha256sum) | b64enc }}
{{- end }}
{{- end }}

{{- /* "true" if the Secret exists. A template cannot catch the error of a forbidden lookup, but Helm prints this name with it. */}}
{{- define "without permission to read and write Secrets, set alloy.clustering.keysSecret.name, or .generate=false" -}}
{{- if lookup "v1" "Secret" (include "alloy.namespace" .) (include "alloy.generatedSecret" .) }}true{{ end -}}
{{- end }}
