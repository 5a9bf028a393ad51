# The values from which `make manifests` generates deploy/kubernetes. deploy/kubernetes-secure adds security.enabled.
image:
  repository: balsa
instanceLabel: false
resources:
  requests:
    memory: 2Gi
