# Any pod may connect to the client ports and read the metrics. Only brokers may reach the inter-broker ports, which
# have no authentication. This needs a network plugin that enforces policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: balsa
  labels: &labels
    app.kubernetes.io/name: balsa
    app.kubernetes.io/component: broker
spec:
  podSelector:
    matchLabels: *labels
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { port: kafka }
        - { port: amqp }
        - { port: rocketmq }
        - { port: rocketmq-gw }
        - { port: rocketmq-vip }
        - { port: http }
    - from:
        - podSelector:
            matchLabels: *labels
      ports:
        - { port: cluster }
        - { port: gossip }
        - { port: gossip-udp, protocol: UDP }
