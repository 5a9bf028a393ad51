# Generated from deploy/helm/balsa by `make manifests`.
# The brokers. docs/kubernetes.md describes scaling: decommission a broker before you remove it.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: balsa
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
spec:
  replicas: 3
  serviceName: balsa-brokers
  # A pod's ordinal is its broker's node.id, which must be unique.
  ordinals:
    start: 1
  # The brokers that bootstrap the cluster wait for each other, so they must start together. With this policy, an update
  # deletes a pod even while another is not ready. Its broker then keeps running, as POD_STOP_WAIT says.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    # With this field, a pod that is deleted during an update always returns with the new template.
    rollingUpdate:
      partition: 0
  # Brokers wait for DNS caches themselves, but older images do not. Kubernetes may wait twice this long.
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: balsa
      app.kubernetes.io/component: broker
  # The volumes are kept when a pod or the StatefulSet is deleted.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOncePod]
        resources:
          requests:
            storage: 100Gi
  template:
    metadata:
      labels:
        app.kubernetes.io/component: broker
        app.kubernetes.io/name: balsa
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      # A shutdown takes at most 30 s, after the 5 s of preStop and POD_STOP_WAIT.
      terminationGracePeriodSeconds: 604860
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: broker
                app.kubernetes.io/name: balsa
            topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: broker
            app.kubernetes.io/name: balsa
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: balsa
          image: balsa:latest
          # The BALSA_* variables are broker settings; see docs/configuration.md. Keep BALSA_MEMORY_LIMIT below the
          # container's limit.
          args: ["serve"]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: BALSA_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: BALSA_BROKER_RACK
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: BALSA_LOG_DIRS
              value: /var/lib/balsa/data
            - name: BALSA_LISTENERS
              value: PLAINTEXT://0.0.0.0:9092
            - name: BALSA_ADVERTISED_LISTENERS
              value: PLAINTEXT://$(POD_NAME).balsa-brokers.$(POD_NAMESPACE).svc:9092
            - name: BALSA_AMQP_LISTEN
              value: 0.0.0.0:5672
            - name: BALSA_ROCKETMQ_LISTEN
              value: 0.0.0.0:9876
            - name: BALSA_CLUSTER_LISTEN
              value: 0.0.0.0:9192
            - name: BALSA_CLUSTER_ADVERTISE
              value: $(POD_IP):9192
            - name: BALSA_GOSSIP_LISTEN
              value: 0.0.0.0:9193
            - name: BALSA_GOSSIP_ADVERTISE
              value: $(POD_IP):9193
            - name: BALSA_HTTP_LISTEN
              value: 0.0.0.0:9644
            - name: BALSA_JOIN
              value: balsa-1:9193,balsa-2:9193,balsa-3:9193
            - name: BALSA_BOOTSTRAP_EXPECT
              value: "3"
            - name: BALSA_LOG_FORMAT
              value: json
            - name: BALSA_MEMORY_LIMIT
              value: 1536MiB
            - name: POD_STOP_WAIT
              value: 604800s
            - name: POD_DNS_CACHE
              value: 60s
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: amqp, containerPort: 5672 }
            - { name: rocketmq, containerPort: 9876 }
            - { name: rocketmq-gw, containerPort: 10911 }
            - { name: rocketmq-vip, containerPort: 10909 }
            - { name: cluster, containerPort: 9192 }
            - { name: gossip, containerPort: 9193 }
            - { name: gossip-udp, containerPort: 9193, protocol: UDP }
            - { name: http, containerPort: 9644 }
            - { name: rocketmq-grpc, containerPort: 8081 }
          # The HTTP port answers from the start, regardless of the cluster's state, so only a hung process is
          # restarted.
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          # Unlike /readyz, this waits until the broker's replicas have caught up. Updates and evictions rely on it.
          readinessProbe:
            httpGet: { path: /readyz/in-sync, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            # The pause lets the Service stop routing new clients here. After SIGTERM, the broker waits until it can
            # stop, transfers its leaderships, and drains its connections.
            preStop:
              sleep:
                seconds: 5
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: "1"
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - { name: data, mountPath: /var/lib/balsa }
