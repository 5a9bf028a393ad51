# Prometheus for the profile "watch" of docker-compose.yml. It loads the alerts from deploy/prometheus.
global:
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files:
  - /etc/prometheus/balsa/alerts.yml
scrape_configs:
  - job_name: balsa
    static_configs:
      - targets: [broker-1:9644, broker-2:9644, broker-3:9644]
    # The fourth broker is discovered by DNS, so that it is not reported as down when the profile "scale" is not in use.
    dns_sd_configs:
      - names: [broker-4]
        type: A
        port: 9644
        refresh_interval: 10s
    relabel_configs:
      - source_labels: [__meta_dns_name]
        regex: (.+)
        replacement: ${1}:9644
        target_label: __address__
  # Consumer lag has a series per partition and group, so it is scraped less often.
  - job_name: balsa-kafka
    metrics_path: /metrics/kafka
    scrape_interval: 15s
    static_configs:
      - targets: [broker-1:9644, broker-2:9644, broker-3:9644]
    dns_sd_configs:
      - names: [broker-4]
        type: A
        port: 9644
        refresh_interval: 10s
    relabel_configs:
      - source_labels: [__meta_dns_name]
        regex: (.+)
        replacement: ${1}:9644
        target_label: __address__
  - job_name: prometheus
    static_configs:
      - targets: [localhost:9090]
