    # Add this to each scrape job of brokers with balsa.http.security=login. The user needs Describe on the cluster:
    # balsa user create prometheus --generate && balsa acl allow prometheus describe --cluster
    scheme: https
    basic_auth:
      username: prometheus
      password_file: /secure/prometheus.password
    tls_config:
      ca_file: /secure/ca.crt
