{{/* A long name is rejected, because truncating it could give two releases the same volumes. */}}
{{- define "balsa.name" -}}
{{- $name := contains "balsa" .Release.Name | ternary .Release.Name (print .Release.Name "-balsa") -}}
{{- $name = .Values.fullnameOverride | default $name -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,48}[a-z0-9])?$" $name) -}}
  {{- fail (printf "%q must start with a letter and have at most 50 of a-z, 0-9 and -: set fullnameOverride" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The selector of a StatefulSet is immutable, so any change here breaks upgrades. */}}
{{- define "balsa.selector" -}}
app.kubernetes.io/name: balsa
app.kubernetes.io/component: broker
{{- if .Values.instanceLabel }}
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}
{{- end -}}

{{/* Takes the root context and additional labels. No label can replace one of the selector. */}}
{{- define "balsa.labels" -}}
{{- $root := first . -}}
{{- $selector := include "balsa.selector" $root | fromYaml -}}
{{- merge $selector (last . | default dict) ($root.Values.commonLabels | default dict) | toYaml -}}
{{- end -}}

{{- define "balsa.metadata" -}}
namespace: {{ quote .Release.Namespace }}
labels:
  {{- include "balsa.labels" (list . dict) | nindent 2 }}
{{- end -}}

{{- define "balsa.image" -}}
{{- with .Values.image -}}
{{- required "image.repository is required: run `make image`, and push the image to your registry" .repository -}}
{{- if regexMatch "[:@][^/]*$" .repository -}}
  {{- fail "image.repository must not include a version: set image.tag or image.digest" -}}
{{- end -}}
{{- if .digest }}@{{ .digest }}{{ else }}:{{ required "image.tag or image.digest is required" .tag }}{{ end -}}
{{- end -}}
{{- end -}}

{{- define "balsa.tlsSecret" -}}
{{- .Values.security.tlsSecret | default (print (include "balsa.name" .) "-tls") | quote -}}
{{- end -}}

{{- define "balsa.amqpPort" -}}
{{- if include "balsa.secure" . }}5671{{ else }}5672{{ end -}}
{{- end -}}
