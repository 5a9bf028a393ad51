# docs/kubernetes.md describes installation, external access, scaling and resizing.

image:
  # Required. Build the image with `make image`, and push it to your registry.
  repository: ""
  tag: latest
  # Such as sha256:4f1c..., which replaces the tag.
  digest: ""
  # Kubernetes always pulls the tag latest. Set IfNotPresent for an image that you have loaded into the nodes.
  pullPolicy: ""
imagePullSecrets: []

# The number of brokers. Decommission the highest-numbered brokers before you lower it.
replicaCount: 3
# The replicaCount at installation. If it is set, a change of replicaCount does not restart the existing brokers.
# Lower it if replicaCount falls below it. Never raise it, because added pods could then form a second cluster.
initialReplicaCount: 0

# How long the broker of a deleted pod keeps running while the cluster needs it. The default is a week.
stopWaitSeconds: 604800
# How long clients may keep the old address of a pod. CoreDNS and the JVM each cache a name for 30 s. An update waits
# this long after each pod.
dnsCacheSeconds: 60
# Gives clients the address of each broker's Service, such as balsa-1.NAMESPACE.svc, instead of its pod's. That address
# survives a restart, so dnsCacheSeconds does not apply. Your own certificate must first include these hosts.
# Scale only with Helm, which creates the Services.
stableAddresses: false

# Broker settings from docs/configuration.md, such as `num.partitions: 6`. A change restarts one broker at a time.
config: {}
# Environment variables as in a pod, for example from Secrets. They replace the chart's variables of the same name.
# If pods have only IPv6 addresses, set BALSA_GOSSIP_ADVERTISE to "[$(POD_IP)]:9193" and, unless you use your own
# certificates, BALSA_CLUSTER_ADVERTISE to "[$(POD_IP)]:9192".
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []

# The broker's own memory limit is three quarters of the container's limit, or else of its request.
resources:
  requests:
    cpu: "1"
  limits:
    memory: 2Gi

# Kubernetes rejects an upgrade that changes any of these.
persistence:
  size: 100Gi
  # Empty selects the default class, and "-" selects volumes without a class.
  storageClass: ""
  # Use ReadWriteOnce if the storage has no CSI driver.
  accessMode: ReadWriteOncePod

# TLS, authentication and ACLs. A new release has them, with a secret that the chart generates and keeps in the Secret
# NAME-shared. An existing release keeps the security that it has.
security:
  # false lets every client read and delete all data. true without sharedSecret selects your own certificates.
  # enabled:
  # An existing Secret to use instead of a generated one, as `helm template` and Argo CD need. Its key "secret" has at
  # least 32 random characters.
  sharedSecret: ""
  # Further host names for the certificates that the brokers issue. The Services and external.host are included.
  hosts: []
  # Your own certificates; docs/security.md shows how to create the Secrets. The first has tls.crt, tls.key and ca.crt,
  # and its default is NAME-tls. The second has gossip.keys and users, and its default is NAME-secure.
  tlsSecret: ""
  credentialsSecret: ""
  # Lets `helm upgrade` turn security off, which opens the existing data to every client.
  allowDisable: false

# Access from outside Kubernetes. In host, ports and annotations, {id} stands for the broker's number.
external:
  enabled: false
  # The type of each broker's Service: NodePort, LoadBalancer or ClusterIP. None creates no Services.
  type: NodePort
  # The host that clients are given, such as "balsa-{id}.example.com". For NodePort, the default is the node's address.
  host: ""
  # Add rocketmqGrpc for the clients of RocketMQ 5.
  protocols: [kafka, amqp, rocketmq]
  # The ports that clients connect to. The keys and their defaults are:
  #                     NodePort    other types
  #   kafka             "3009{id}"  9092
  #   amqp              "3067{id}"  5672, or 5671 with security
  #   rocketmq          "3087{id}"  9876
  #   rocketmqGateway   "3091{id}"  10911
  #   rocketmqGrpc      "3081{id}"  8081
  ports: {}
  # Permits external access without security. Anyone who reaches a port can then read and delete all data.
  allowAnonymous: false
  annotations: {}
  externalTrafficPolicy: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []

# The Service for clients inside Kubernetes.
service:
  annotations: {}
networkPolicy:
  enabled: true
podDisruptionBudget:
  enabled: true

# For the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}
  interval: 15s
  # Required with security: an existing Secret with the username and password of a user who may describe the cluster.
  # Unless you use your own certificates, it also needs the key ca.crt, from `balsa cert ca`.
  basicAuthSecret: ""

# Whether each broker needs its own node: required, preferred or none. affinity.podAntiAffinity replaces this rule.
podAntiAffinity: required
affinity: {}
# A constraint without a labelSelector selects the brokers.
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
nodeSelector: {}
tolerations: []
priorityClassName: ""
# An existing account, for example for access to an object store. Brokers do not use the Kubernetes API.
serviceAccountName: ""

# Where the platform assigns the IDs, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# These are never part of a selector or a volume claim, so an upgrade can change them.
commonLabels: {}
podLabels: {}
podAnnotations: {}

# NAME, the name of the StatefulSet and the Service. The default is the release's name, followed by "-balsa" unless it
# contains "balsa". Never change it, because the volumes are named after it.
fullnameOverride: ""
# Whether selectors include the release's name. Disable it only to take over an installation of the plain manifests.
instanceLabel: true
