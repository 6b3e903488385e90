{{/* A value of `config` as text. Without toJson, a large number would get an exponent. */}}
{{- define "weft.setting" -}}
{{ if kindIs "float64" . }}{{ toJson . }}{{ else }}{{ join "," . }}{{ end }}
{{- end }}
