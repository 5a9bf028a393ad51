{{- if .Values.podMonitor.enabled -}}
{{- $monitor := .Values.podMonitor -}}
# The jobs have the names that the alerts expect. Consumer lag has many series, so it is scraped less often.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "balsa.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "balsa.labels" (list . $monitor.labels) | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "balsa.selector" . | nindent 6 }}
  podMetricsEndpoints:
    {{- range $job, $path := dict "balsa" "/metrics" "balsa-kafka" "/metrics/kafka" }}
    - port: http
      path: {{ $path }}
      interval: {{ eq $job "balsa" | ternary $monitor.interval "1m" }}
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ $job }} }
      {{- if include "balsa.https" $ }}
      {{- $secret := required "podMonitor.basicAuthSecret is required with security" $monitor.basicAuthSecret | quote }}
      {{- $ca := eq (include "balsa.security" $) "files" | ternary (include "balsa.tlsSecret" $) $secret }}
      scheme: https
      basicAuth:
        username: { name: {{ $secret }}, key: username }
        password: { name: {{ $secret }}, key: password }
      tlsConfig:
        serverName: {{ include "balsa.name" $ }}.{{ $.Release.Namespace }}.svc
        ca:
          secret: { name: {{ $ca }}, key: ca.crt }
      {{- end }}
    {{- end }}
{{- end }}
