# Generated from deploy/helm/balsa by `make manifests`.
# A node drain evicts one broker at a time, so that two of three replicas remain. A broker that is not ready uses up the
# budget, and no second broker is evicted until its replicas have caught up.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: balsa
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels:
      app.kubernetes.io/name: balsa
      app.kubernetes.io/component: broker
