# Generated from deploy/helm/balsa by `make manifests`.
# Gives each broker a DNS name, such as balsa-1.balsa-brokers. The names exist before the brokers are ready, because a
# broker can lead some partitions while its other replicas catch up.
apiVersion: v1
kind: Service
metadata:
  name: balsa-brokers
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: balsa
    app.kubernetes.io/component: broker
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    - { name: amqp, port: 5672, targetPort: amqp }
    - { name: rocketmq, port: 9876, targetPort: rocketmq }
    - { name: rocketmq-gw, port: 10911, targetPort: rocketmq-gw }
    - { name: rocketmq-vip, port: 10909, targetPort: rocketmq-vip }
    - { name: cluster, port: 9192, targetPort: cluster }
    - { name: gossip, port: 9193, targetPort: gossip }
    - { name: gossip-udp, port: 9193, targetPort: gossip-udp, protocol: UDP }
    - { name: http, port: 9644, targetPort: http }
    - { name: rocketmq-grpc, port: 8081, targetPort: rocketmq-grpc }
---
# The bootstrap address for clients, which leads to any ready broker. Kafka clients connect to balsa:9092 and then learn
# the addresses of all brokers. AMQP clients stay connected to the broker that they reach through balsa:5672.
# RocketMQ clients use balsa:9876 as their name server, and then learn the addresses of all brokers. RocketMQ 5's
# gRPC clients use only balsa:8081.
apiVersion: v1
kind: Service
metadata:
  name: balsa
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
spec:
  selector:
    app.kubernetes.io/name: balsa
    app.kubernetes.io/component: broker
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    - { name: amqp, port: 5672, targetPort: amqp }
    - { name: rocketmq, port: 9876, targetPort: rocketmq }
    - { name: rocketmq-grpc, port: 8081, targetPort: rocketmq-grpc }
---
# An address for one broker that outlasts its pod. The brokers find each other through these Services.
apiVersion: v1
kind: Service
metadata:
  name: balsa-1
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
spec:
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: balsa
    app.kubernetes.io/component: broker
    statefulset.kubernetes.io/pod-name: balsa-1
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    - { name: amqp, port: 5672, targetPort: amqp }
    - { name: rocketmq, port: 9876, targetPort: rocketmq }
    - { name: gossip, port: 9193, targetPort: gossip }
    - { name: rocketmq-grpc, port: 8081, targetPort: rocketmq-grpc }
---
# An address for one broker that outlasts its pod. The brokers find each other through these Services.
apiVersion: v1
kind: Service
metadata:
  name: balsa-2
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
spec:
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: balsa
    app.kubernetes.io/component: broker
    statefulset.kubernetes.io/pod-name: balsa-2
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    - { name: amqp, port: 5672, targetPort: amqp }
    - { name: rocketmq, port: 9876, targetPort: rocketmq }
    - { name: gossip, port: 9193, targetPort: gossip }
    - { name: rocketmq-grpc, port: 8081, targetPort: rocketmq-grpc }
---
# An address for one broker that outlasts its pod. The brokers find each other through these Services.
apiVersion: v1
kind: Service
metadata:
  name: balsa-3
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
spec:
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: balsa
    app.kubernetes.io/component: broker
    statefulset.kubernetes.io/pod-name: balsa-3
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    - { name: amqp, port: 5672, targetPort: amqp }
    - { name: rocketmq, port: 9876, targetPort: rocketmq }
    - { name: gossip, port: 9193, targetPort: gossip }
    - { name: rocketmq-grpc, port: 8081, targetPort: rocketmq-grpc }
