{{/* The entry of profiles.yaml that `profile` names, as YAML. */}}
{{- define "weft.profile" -}}
{{- $all := dict }}
{{- range (.Files.Get "profiles.yaml" | fromYaml).profiles }}{{ $_ := set $all .name . }}{{ end }}
{{- $name := .Values.profile | default "generic" }}
{{- if not (hasKey $all $name) }}
{{- fail (printf "profile %q is unknown; write one of: %s" $name (keys $all | sortAlpha | join ", ")) }}
{{- end }}
{{- get $all $name | toYaml }}
{{- end }}

{{/* The values that a profile can set, as YAML. The user's values win over those of the profile. */}}
{{- define "weft.values" -}}
{{- $values := dict }}
{{- range list "config" "hostPaths" "openvswitch" }}
{{- $_ := set $values . (get $.Values . | default dict | deepCopy) }}
{{- end }}
{{- if eq (.Values.mode | default "full") "policy-only" }}{{ $_ := set $values.config "mode" .Values.mode }}{{ end }}
{{- range $name, $value := (include "weft.profile" . | fromYaml).values }}
{{- $path := splitList "." $name }}
{{- $section := get $values (first $path) }}
{{- if not (hasKey $section (last $path)) }}{{ $_ := set $section (last $path) $value }}{{ end }}
{{- end }}
{{- toYaml $values }}
{{- end }}
