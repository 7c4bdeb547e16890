{{/* The configuration's files, and what the chart can see in them. */}}

{{- define "alloy.files" }}{{ include "alloy.cached" (list . "alloy.expandFiles") }}{{ end }}
{{- define "alloy.expandFiles" -}}
{{- $config := .Values.alloy.configMap -}}
{{- $files := deepCopy $config.files -}}
{{- if $config.tpl -}}
  {{- range $name, $text := $files }}{{ $_ := set $files $name (tpl $text $) }}{{ end -}}
{{- end -}}
{{- $default := $config.folder | ternary "" "logging {\n\tlevel  = \"info\"\n\tformat = \"logfmt\"\n}\n" -}}
{{- with $config.content | default $default -}}
  {{- $text := . -}}
  {{- if or $config.tpl (and (kindIs "invalid" $config.tpl) (include "alloy.isTemplate" .)) }}{{ $text = tpl . $ }}{{ end -}}
  {{- $_ := set $files (include "alloy.config-map.key" $) $text -}}
{{- end -}}
{{- toYaml $files -}}
{{- end }}

{{- /* The `data` of a ConfigMap with these files. */}}
{{- define "alloy.configData" }}
  {{- range $name, $text := include "alloy.files" . | fromYaml }}
  {{ $name | quote }}: |2
    {{- $text | trimSuffix "\n" | nindent 4 }}
  {{- end }}
{{- end }}

{{- /* The file or the folder that the agent runs. */}}
{{- define "alloy.configPath" -}}
{{ .Values.alloy.configMap.folder | ternary "/etc/alloy" (printf "/etc/alloy/%s" (include "alloy.config-map.key" .)) }}
{{- end }}

{{- /* "true" if the user's command starts the agent, perhaps with another configuration. */}}
{{- define "alloy.hasOwnCommand" -}}
{{- if regexMatch `\brun\b` (join " " .Values.alloy.command) }}true{{ end -}}
{{- end }}

{{- /* The regular expression of a string in the agent's language. */}}
{{- define "alloy.stringPattern" }}"(?:\\.|[^"\\\n])*"|`[^`]*`{{ end }}

{{- define "alloy.withoutComments" -}}
{{- regexReplaceAll (printf `(%s)|//[^\n]*|/\*(?s:.*?)\*/` (include "alloy.stringPattern" .)) . "${1}" -}}
{{- end }}

{{- /* "true" if a configuration is written for Helm's expansion. The agent's own templates are always inside strings. A comment
       that mentions Helm's objects does not count, unless it has a condition or a loop. */}}
{{- define "alloy.isTemplate" -}}
{{- $outsideStrings := regexReplaceAll (include "alloy.stringPattern" .) (include "alloy.withoutComments" .) "" -}}
{{- /* Quotes of Helm's inside a string hide where the string ends, so here a comment must follow a space. */}}
{{- $code := regexReplaceAll `(?m)(^|\s)//.*$` . "" -}}
{{- $hasControl := regexMatch `(?m)^\s*//\s*\{\{-?\s*(if|range|with)\s[^}]*\.(Values|Release)\.` . -}}
{{- if or (contains "{{" $outsideStrings) (include "alloy.usesHelm" $code) $hasControl -}}
  {{- $withoutEscapes := regexReplaceAll (printf `\{\{-?\s*(printf?\s+)?((%s)\s*)+-?\}\}` "`[^`]*`|\"(?:\\\\.|[^\"\\\\])*\"") $code "" -}}
  {{- with regexFind `\{\{[^{}]*\B\.(Entry|Value)\b[^}]*\}\}` $withoutEscapes -}}
    {{- fail (printf "alloy.configMap.content is written for Helm, but Helm would also replace %s, which is meant for the agent: escape it as {{`%s`}}, or set alloy.configMap.tpl to true or false" . .) -}}
  {{- end -}}
  true
{{- end -}}
{{- end }}

{{- /* The text of all files that the chart creates, without comments. */}}
{{- define "alloy.configText" }}{{ include "alloy.cached" (list . "alloy.readConfigText") }}{{ end }}
{{- define "alloy.readConfigText" -}}
{{- if .Values.alloy.configMap.create -}}
  {{- range include "alloy.files" . | fromYaml }}{{ include "alloy.withoutComments" . }}{{ "\n" }}{{ end -}}
{{- end -}}
{{- end }}

{{- /* "true" if a text has a component whose name matches: (list TEXT "PATTERN"). */}}
{{- define "alloy.hasComponent" -}}
{{- if regexMatch (printf `(^|[\s{])(%s)\s*"` (index . 1)) (index . 0) }}true{{ end -}}
{{- end }}

{{- /* "true" if the agent gets a part of its configuration from a place that the chart cannot read. */}}
{{- define "alloy.hasUnseenConfig" -}}
{{- $text := include "alloy.configText" . -}}
{{- if or (not .Values.alloy.configMap.create) (regexMatch `(^|\s)remotecfg\s*\{` $text)
  (include "alloy.hasComponent" (list $text `import\.(git|http|string)`)) (include "alloy.hasUnseenFiles" .) }}true{{ end -}}
{{- end }}

{{- /* "true" if the configuration has files outside the ConfigMap. */}}
{{- define "alloy.hasUnseenFiles" -}}
{{- $alloy := .Values.alloy -}}
{{- $text := include "alloy.configText" . -}}
{{- $isUnseen := include "alloy.hasOwnCommand" . -}}
{{- range regexFindAll `import\.file\s*"[^}]*` $text -1 -}}
  {{- if not (and $alloy.configMap.files (regexMatch `/etc/alloy\b|module_path` .)) }}{{ $isUnseen = true }}{{ end -}}
{{- end -}}
{{- range $alloy.mounts.extra -}}
  {{- if regexMatch `^/etc/alloy/.*\.alloy$` .mountPath }}{{ $isUnseen = true }}{{ end -}}
{{- end -}}
{{- if $isUnseen }}true{{ end -}}
{{- end }}

{{- /* "true" if the agent's HTTP server asks for a password. */}}
{{- define "alloy.hasPassword" -}}
{{- if regexMatch `(^|\s)auth\s*\{` (include "alloy.configText" .) }}true{{ end -}}
{{- end }}
