# Gives each broker a DNS name, such as balsa-1.balsa-brokers. The names exist before the brokers are ready, because a
# broker can lead some partitions while its other replicas catch up.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "balsa.name" . }}-brokers
  {{- include "balsa.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "balsa.selector" . | nindent 4 }}
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    - { name: amqp, port: {{ include "balsa.amqpPort" . }}, targetPort: amqp }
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
  name: {{ include "balsa.name" . }}
  {{- include "balsa.metadata" . | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector:
    {{- include "balsa.selector" . | nindent 4 }}
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    - { name: amqp, port: {{ include "balsa.amqpPort" . }}, targetPort: amqp }
    - { name: rocketmq, port: 9876, targetPort: rocketmq }
    - { name: rocketmq-grpc, port: 8081, targetPort: rocketmq-grpc }
{{- range until (max (int .Values.replicaCount) (include "balsa.initialCount" .) | int) }}
{{- $pod := print (include "balsa.name" $) "-" (add1 .) }}
---
# An address for one broker that outlasts its pod. The brokers find each other through these Services.
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}
  {{- include "balsa.metadata" $ | nindent 2 }}
spec:
  publishNotReadyAddresses: true
  selector:
    {{- include "balsa.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    - { name: amqp, port: {{ include "balsa.amqpPort" $ }}, targetPort: amqp }
    - { name: rocketmq, port: 9876, targetPort: rocketmq }
    - { name: gossip, port: 9193, targetPort: gossip }
    {{- if $.Values.stableAddresses }}
    - { name: rocketmq-gw, port: 10911, targetPort: rocketmq-gw }
    - { name: rocketmq-vip, port: 10909, targetPort: rocketmq-vip }
    - { name: cluster, port: 9192, targetPort: cluster }
    - { name: http, port: 9644, targetPort: http }
    {{- end }}
    - { name: rocketmq-grpc, port: 8081, targetPort: rocketmq-grpc }
{{- end }}
