{{/*
Fails if an upgrade would turn security off. The data directory's mode is no evidence here, because fsGroup changes it.
*/}}
{{- define "balsa.keepSecurity" -}}
{{- if and .Release.IsUpgrade (not .Values.security.enabled) (not .Values.security.allowDisable) -}}
  {{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "balsa.name" .) -}}
  {{- range dig "spec" "template" "spec" "containers" list $installed -}}
    {{- if eq (dig "livenessProbe" "httpGet" "scheme" "" .) "HTTPS" -}}
      {{- fail "this release is secured: pass its values again, or set security.allowDisable to open its data" -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
