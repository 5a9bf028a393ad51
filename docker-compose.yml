# Three brokers; docs/local.md is the manual. `docker compose up` builds the image and starts them. `make up` also waits
# until all are ready, and replaces running brokers one at a time. Compose 1.29 and later can read this file.
#
# On the host:      127.0.0.1:19092, 127.0.0.1:19093, 127.0.0.1:19094   (HTTP: 19644, 19645, 19646)
# In the network:   broker-1:9092, broker-2:9092, broker-3:9092
# AMQP clients use the same addresses, in the network also port 5672.
# RocketMQ clients: NAMESRV_ADDR is "127.0.0.1:19876;127.0.0.1:19877;127.0.0.1:19878" on the host, where routes lead to
# the ports 20911, 20921 and 20931, and "broker-1:9876;broker-2:9876;broker-3:9876" in the network.
# RocketMQ 5's gRPC clients: "127.0.0.1:18081;127.0.0.1:18082;127.0.0.1:18083", or "broker-1:8081" in the network.
#
# All ports are below Linux's ephemeral range, which starts at 32768.
#
# Two profiles add containers (make up PROFILES="scale watch"):
#   scale   a fourth broker, 127.0.0.1:19095; `balsa cluster rebalance` moves replicas to it
#   watch   Prometheus on 127.0.0.1:9090 and Grafana on 127.0.0.1:3000, with the alerts and dashboards of deploy/
# `make up` keeps including them while their containers run, and the fourth broker while it is in the cluster.
#
# `make up SECURE=1` starts the same brokers with TLS, authentication and ACLs, and writes client configurations into secure/: see
# deploy/compose/secure.yml.
#
# A second cluster on the same host needs another project name, and other names and ports from these variables:
# CLUSTER_NAME, CLUSTER_IMAGE, CLUSTER_KAFKA_1 to _4, CLUSTER_ROCKETMQ_1 to _4, CLUSTER_GATEWAY_1 to _4,
# CLUSTER_GRPC_1 to _4, CLUSTER_HTTP_1 to _4, CLUSTER_PROMETHEUS and CLUSTER_GRAFANA.
# Two such clusters cannot mirror each other: their networks are separate, and both call their brokers broker-1 to
# broker-3. docs/local.md shows how to add a standby instead.

x-broker: &broker
  # Not balsa:latest, which may be left from a version that ignores CLUSTER_PREVIOUS_SECURITY.
  image: "${CLUSTER_IMAGE:-balsa:local}"
  pull_policy: never # broker-1 pulls or builds the image for all brokers
  environment:
    # A broker whose volume was secured refuses to start without deploy/compose/secure.yml.
    CLUSTER_PREVIOUS_SECURITY: "${CLUSTER_PREVIOUS_SECURITY:-keep}"
    # The ports are published only on the host's loopback, but a broker in a container cannot detect that.
    BALSA_CONSOLE_ANONYMOUS_ACCESS: everywhere
  restart: unless-stopped
  stop_grace_period: 40s
  networks: [balsa]

services:
  broker-1:
    <<: *broker
    build: .
    pull_policy: if_not_present
    hostname: broker-1
    container_name: "${CLUSTER_NAME:-balsa}-1"
    command:
      - serve
      - --node-id=1
      - --data-dir=/var/lib/balsa
      - --kafka-listen=INTERNAL://0.0.0.0:9092,EXTERNAL://0.0.0.0:${CLUSTER_KAFKA_1:-19092}
      - --kafka-advertise=INTERNAL://broker-1:9092,EXTERNAL://127.0.0.1:${CLUSTER_KAFKA_1:-19092}
      - --amqp-listen=0.0.0.0:${CLUSTER_AMQP:-5672}
      - --rocketmq-listen=INTERNAL://0.0.0.0:9876,EXTERNAL://0.0.0.0:${CLUSTER_ROCKETMQ_1:-19876}
      - --set=balsa.rocketmq.gateway.port=10911,${CLUSTER_GATEWAY_1:-20911}
      - --cluster-listen=0.0.0.0:9192
      - --cluster-advertise=broker-1:9192
      - --gossip-listen=0.0.0.0:9193
      - --gossip-advertise=broker-1:9193
      - --http-listen=0.0.0.0:9644
      - --join=broker-2:9193,broker-3:9193
      - --bootstrap-expect=3
    ports:
      - "127.0.0.1:${CLUSTER_KAFKA_1:-19092}:${CLUSTER_KAFKA_1:-19092}"
      - "127.0.0.1:${CLUSTER_ROCKETMQ_1:-19876}:${CLUSTER_ROCKETMQ_1:-19876}"
      - "127.0.0.1:${CLUSTER_GATEWAY_1:-20911}:${CLUSTER_GATEWAY_1:-20911}"
      - "127.0.0.1:${CLUSTER_GRPC_1:-18081}:8081"
      - "127.0.0.1:${CLUSTER_HTTP_1:-19644}:9644"
    volumes:
      - broker-1:/var/lib/balsa

  broker-2:
    <<: *broker
    hostname: broker-2
    container_name: "${CLUSTER_NAME:-balsa}-2"
    command:
      - serve
      - --node-id=2
      - --data-dir=/var/lib/balsa
      - --kafka-listen=INTERNAL://0.0.0.0:9092,EXTERNAL://0.0.0.0:${CLUSTER_KAFKA_2:-19093}
      - --kafka-advertise=INTERNAL://broker-2:9092,EXTERNAL://127.0.0.1:${CLUSTER_KAFKA_2:-19093}
      - --amqp-listen=0.0.0.0:${CLUSTER_AMQP:-5672}
      - --rocketmq-listen=INTERNAL://0.0.0.0:9876,EXTERNAL://0.0.0.0:${CLUSTER_ROCKETMQ_2:-19877}
      - --set=balsa.rocketmq.gateway.port=10911,${CLUSTER_GATEWAY_2:-20921}
      - --cluster-listen=0.0.0.0:9192
      - --cluster-advertise=broker-2:9192
      - --gossip-listen=0.0.0.0:9193
      - --gossip-advertise=broker-2:9193
      - --http-listen=0.0.0.0:9644
      - --join=broker-1:9193,broker-3:9193
      - --bootstrap-expect=3
    ports:
      - "127.0.0.1:${CLUSTER_KAFKA_2:-19093}:${CLUSTER_KAFKA_2:-19093}"
      - "127.0.0.1:${CLUSTER_ROCKETMQ_2:-19877}:${CLUSTER_ROCKETMQ_2:-19877}"
      - "127.0.0.1:${CLUSTER_GATEWAY_2:-20921}:${CLUSTER_GATEWAY_2:-20921}"
      - "127.0.0.1:${CLUSTER_GRPC_2:-18082}:8081"
      - "127.0.0.1:${CLUSTER_HTTP_2:-19645}:9644"
    volumes:
      - broker-2:/var/lib/balsa

  broker-3:
    <<: *broker
    hostname: broker-3
    container_name: "${CLUSTER_NAME:-balsa}-3"
    command:
      - serve
      - --node-id=3
      - --data-dir=/var/lib/balsa
      - --kafka-listen=INTERNAL://0.0.0.0:9092,EXTERNAL://0.0.0.0:${CLUSTER_KAFKA_3:-19094}
      - --kafka-advertise=INTERNAL://broker-3:9092,EXTERNAL://127.0.0.1:${CLUSTER_KAFKA_3:-19094}
      - --amqp-listen=0.0.0.0:${CLUSTER_AMQP:-5672}
      - --rocketmq-listen=INTERNAL://0.0.0.0:9876,EXTERNAL://0.0.0.0:${CLUSTER_ROCKETMQ_3:-19878}
      - --set=balsa.rocketmq.gateway.port=10911,${CLUSTER_GATEWAY_3:-20931}
      - --cluster-listen=0.0.0.0:9192
      - --cluster-advertise=broker-3:9192
      - --gossip-listen=0.0.0.0:9193
      - --gossip-advertise=broker-3:9193
      - --http-listen=0.0.0.0:9644
      - --join=broker-1:9193,broker-2:9193
      - --bootstrap-expect=3
    ports:
      - "127.0.0.1:${CLUSTER_KAFKA_3:-19094}:${CLUSTER_KAFKA_3:-19094}"
      - "127.0.0.1:${CLUSTER_ROCKETMQ_3:-19878}:${CLUSTER_ROCKETMQ_3:-19878}"
      - "127.0.0.1:${CLUSTER_GATEWAY_3:-20931}:${CLUSTER_GATEWAY_3:-20931}"
      - "127.0.0.1:${CLUSTER_GRPC_3:-18083}:8081"
      - "127.0.0.1:${CLUSTER_HTTP_3:-19646}:9644"
    volumes:
      - broker-3:/var/lib/balsa

  # Without --bootstrap-expect, this broker only joins a cluster and never bootstraps one.
  broker-4:
    <<: *broker
    profiles: [scale]
    hostname: broker-4
    container_name: "${CLUSTER_NAME:-balsa}-4"
    command:
      - serve
      - --node-id=4
      - --data-dir=/var/lib/balsa
      - --kafka-listen=INTERNAL://0.0.0.0:9092,EXTERNAL://0.0.0.0:${CLUSTER_KAFKA_4:-19095}
      - --kafka-advertise=INTERNAL://broker-4:9092,EXTERNAL://127.0.0.1:${CLUSTER_KAFKA_4:-19095}
      - --amqp-listen=0.0.0.0:${CLUSTER_AMQP:-5672}
      - --rocketmq-listen=INTERNAL://0.0.0.0:9876,EXTERNAL://0.0.0.0:${CLUSTER_ROCKETMQ_4:-19879}
      - --set=balsa.rocketmq.gateway.port=10911,${CLUSTER_GATEWAY_4:-20941}
      - --cluster-listen=0.0.0.0:9192
      - --cluster-advertise=broker-4:9192
      - --gossip-listen=0.0.0.0:9193
      - --gossip-advertise=broker-4:9193
      - --http-listen=0.0.0.0:9644
      - --join=broker-1:9193,broker-2:9193,broker-3:9193
    ports:
      - "127.0.0.1:${CLUSTER_KAFKA_4:-19095}:${CLUSTER_KAFKA_4:-19095}"
      - "127.0.0.1:${CLUSTER_ROCKETMQ_4:-19879}:${CLUSTER_ROCKETMQ_4:-19879}"
      - "127.0.0.1:${CLUSTER_GATEWAY_4:-20941}:${CLUSTER_GATEWAY_4:-20941}"
      - "127.0.0.1:${CLUSTER_GRPC_4:-18084}:8081"
      - "127.0.0.1:${CLUSTER_HTTP_4:-19647}:9644"
    volumes:
      - broker-4:/var/lib/balsa

  prometheus:
    image: prom/prometheus:v3.5.0
    profiles: [watch]
    restart: unless-stopped
    networks: [balsa]
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=15d
    ports:
      - "127.0.0.1:${CLUSTER_PROMETHEUS:-9090}:9090"
    volumes:
      - ./deploy/compose/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./deploy/prometheus:/etc/prometheus/balsa:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.1.0
    profiles: [watch]
    restart: unless-stopped
    networks: [balsa]
    environment:
      # Anyone on this host has read-only access.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    ports:
      - "127.0.0.1:${CLUSTER_GRAFANA:-3000}:3000"
    volumes:
      - ./deploy/compose/grafana/datasources:/etc/grafana/provisioning/datasources:ro
      - ./deploy/compose/grafana/dashboards:/etc/grafana/provisioning/dashboards:ro
      - ./deploy/grafana:/var/lib/grafana/dashboards:ro
      - grafana:/var/lib/grafana

networks:
  balsa:

volumes:
  broker-1:
  broker-2:
  broker-3:
  broker-4:
  prometheus:
  grafana:
