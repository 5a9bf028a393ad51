apiVersion: v2
name: balsa
description: A replicated message broker for Kafka, AMQP, RocketMQ and ZeroMQ clients
type: application
version: 0.1.0
# A release sets both versions to its tag.
appVersion: dev
# "-0" admits the versions of managed clusters, such as v1.31.2-eks-7f9249a.
kubeVersion: ">=1.31.0-0"
keywords: [kafka, amqp, rabbitmq, rocketmq]
