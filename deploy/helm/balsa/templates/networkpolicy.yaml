{{- if .Values.networkPolicy.enabled -}}
# Any pod may connect to the client ports and the HTTP port. Only brokers may reach the inter-broker ports, which are
# open without security. This needs a network plugin that enforces policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "balsa.name" . }}
  {{- include "balsa.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "balsa.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { port: kafka }
        - { port: amqp }
        - { port: rocketmq }
        - { port: rocketmq-gw }
        - { port: rocketmq-vip }
        - { port: http }
        {{- range include "balsa.externalPorts" . | fromYaml }}
        {{- if .listen }}
        - { port: {{ .target }} }
        {{- end }}
        {{- end }}
        - { port: rocketmq-grpc }
    - from:
        - podSelector:
            matchLabels:
              {{- include "balsa.selector" . | nindent 14 }}
      ports:
        - { port: cluster }
        - { port: gossip }
        - { port: gossip-udp, protocol: UDP }
{{- end }}
