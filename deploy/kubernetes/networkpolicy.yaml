# Generated from deploy/helm/balsa by `make manifests`.
# Any pod may connect to the client ports and the HTTP port. Only brokers may reach the inter-broker ports, which are
# open without security. This needs a network plugin that enforces policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: balsa
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: balsa
      app.kubernetes.io/component: broker
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { port: kafka }
        - { port: amqp }
        - { port: rocketmq }
        - { port: rocketmq-gw }
        - { port: rocketmq-vip }
        - { port: http }
        - { port: rocketmq-grpc }
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: balsa
              app.kubernetes.io/component: broker
      ports:
        - { port: cluster }
        - { port: gossip }
        - { port: gossip-udp, protocol: UDP }
