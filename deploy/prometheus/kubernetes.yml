# Scrape jobs for brokers on Kubernetes, with the job names that the alerts expect. Copy both into the scrape_configs of
# your Prometheus, which needs permission to list pods.
scrape_configs:
  - job_name: balsa
    kubernetes_sd_configs: [{ role: pod }]
    relabel_configs: &brokers
      - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name, __meta_kubernetes_pod_container_port_name]
        regex: balsa;http
        action: keep
      - source_labels: [__meta_kubernetes_pod_name]
        target_label: pod
  # Consumer lag has a series per partition and group, so it is scraped less often.
  - job_name: balsa-kafka
    metrics_path: /metrics/kafka
    scrape_interval: 1m
    kubernetes_sd_configs: [{ role: pod }]
    relabel_configs: *brokers
