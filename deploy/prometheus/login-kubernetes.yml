    # Add this to both jobs of kubernetes.yml if the brokers require a login. The user needs Describe on the cluster:
    # balsa user create prometheus --generate && balsa acl allow prometheus describe --cluster
    scheme: https
    basic_auth:
      username: prometheus
      password_file: /secure/prometheus.password
    tls_config:
      ca_file: /secure/ca.crt
      # The targets are addresses of pods, which no certificate lists. This is the Service, with its namespace.
      server_name: balsa.default.svc
