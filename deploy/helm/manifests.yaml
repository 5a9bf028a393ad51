# The values from which `make manifests` generates deploy/kubernetes. deploy/kubernetes-secure adds security.enabled.
image:
  repository: balsa
instanceLabel: false
# `kubectl apply` can neither generate a secret, nor tell a new cluster from an open one.
security:
  enabled: false
resources:
  requests:
    memory: 2Gi
