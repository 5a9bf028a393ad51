{{- if and (eq (include "balsa.security" .) "shared") (not .Values.security.sharedSecret) -}}
# The brokers derive their certificates and the first password from this secret. Like the volumes, it outlasts the
# release.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "balsa.sharedSecret" . }}
  {{- include "balsa.metadata" . | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  secret: {{ include "balsa.generatedSecret" . | quote }}
{{- end }}
