# Sets nearly every value that an upgrade may change.
image: { tag: v2, pullPolicy: Always }
imagePullSecrets: [{ name: pull-secret }]
replicaCount: 4
config: { num.partitions: 6 }
extraEnv: [{ name: BALSA_BROKER_RACK, value: rack-7 }]
extraEnvFrom: [{ secretRef: { name: s3-keys } }]
extraVolumes: [{ name: mirrors, secret: { secretName: mirror-keys } }]
extraVolumeMounts: [{ name: mirrors, mountPath: /etc/balsa/mirrors }]
resources: { limits: { memory: 4Gi } }
security: { enabled: true, tlsSecret: own-tls, credentialsSecret: own-users }
external:
  enabled: true
  type: LoadBalancer
  host: balsa-{id}.example.com
  annotations: { external-dns.alpha.kubernetes.io/hostname: "balsa-{id}.example.com" }
  externalTrafficPolicy: Local
  loadBalancerClass: example.com/internal
  loadBalancerSourceRanges: [192.0.2.0/24]
service: { annotations: { note: on-service } }
podAntiAffinity: preferred
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{ matchExpressions: [{ key: local-disk, operator: Exists }] }]
nodeSelector: { pool: storage-pool }
tolerations: [{ key: dedicated-node, operator: Exists }]
priorityClassName: system-cluster-critical
serviceAccountName: s3-account
podSecurityContext: { runAsUser: null, runAsGroup: null, fsGroup: null }
commonLabels: { team: on-everything, app.kubernetes.io/name: ignored }
podLabels: { tier: on-pods, app.kubernetes.io/component: ignored }
podAnnotations: { note: pod-note }
