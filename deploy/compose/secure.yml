# An override of docker-compose.yml for `make up SECURE=1`: the brokers use TLS on all connections, authenticate clients
# and enforce ACLs. deploy/compose/secure.sh writes the files that they need.

x-secure: &secure
  environment:
    BALSA_SECURE: /secure
  volumes:
    - ./secure/containers:/secure:ro
  # The health check of an older CLUSTER_IMAGE does not work with TLS.
  healthcheck:
    test: [CMD, /balsa, health, --http, "https://127.0.0.1:9644", --ca-file, /secure/ca.crt]

services:
  broker-1: *secure
  broker-2: *secure
  broker-3: *secure
  broker-4: *secure
  prometheus:
    volumes:
      - ./secure/containers:/secure:ro
      - ./secure/containers/prometheus.yml:/etc/prometheus/prometheus.yml:ro
