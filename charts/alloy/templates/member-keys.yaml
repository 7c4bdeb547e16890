{{- /* The key of a new cluster. The Secret is a hook, so no upgrade, rollback or uninstallation touches it: a rollback would otherwise
       undo a rotation of the key. */}}
{{- include "alloy.normalize" . }}
{{- $state := include "alloy.generatedKey" . }}
{{- if or (eq $state "new") (and (eq $state "kept") (not .Release.IsUpgrade)) }}
{{- $found := include "alloy.foundSecret" . | default "{}" | fromJson }}
{{- /* If kubectl has applied the Secret from an earlier rendering, `kubectl apply --prune` deletes it unless this one has it, too. */}}
{{- $marks := toJson $found.metadata }}
{{- $isApplied := and (contains "helm.sh/hook" $marks) (regexMatch `last-applied-configuration|applyset\.kubernetes\.io/part-of` $marks) }}
{{- if or (not $found) $isApplied }}
apiVersion: v1
kind: Secret
{{ include "alloy.metadata" (list . (include "alloy.generatedSecret" .) nil (dict "helm.sh/hook" "pre-install,pre-upgrade")) }}
data:
  keys: {{ ($found.data).keys | default (printf "1 %s\n" (randBytes 32 | sha256sum) | b64enc) }}
{{- end }}
{{- end }}
