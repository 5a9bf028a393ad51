apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
  name: balsa
spec:
  ports:
  - name: kafka
    port: 9092
    targetPort: kafka
  - name: amqp
    port: 5672
    targetPort: amqp
  - name: rocketmq
    port: 9876
    targetPort: rocketmq
  selector:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
  name: balsa-brokers
spec:
  clusterIP: None
  ports:
  - name: kafka
    port: 9092
    targetPort: kafka
  - name: amqp
    port: 5672
    targetPort: amqp
  - name: rocketmq
    port: 9876
    targetPort: rocketmq
  - name: rocketmq-gw
    port: 10911
    targetPort: rocketmq-gw
  - name: rocketmq-vip
    port: 10909
    targetPort: rocketmq-vip
  - name: cluster
    port: 9192
    targetPort: cluster
  - name: gossip
    port: 9193
    targetPort: gossip
  - name: gossip-udp
    port: 9193
    protocol: UDP
    targetPort: gossip-udp
  - name: http
    port: 9644
    targetPort: http
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
  name: balsa
spec:
  minReadySeconds: 10
  ordinals:
    start: 1
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/name: balsa
  serviceName: balsa-brokers
  template:
    metadata:
      labels:
        app.kubernetes.io/component: broker
        app.kubernetes.io/name: balsa
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: broker
                app.kubernetes.io/name: balsa
            topologyKey: kubernetes.io/hostname
      automountServiceAccountToken: false
      containers:
      - args:
        - serve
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
          value: balsa-1.balsa-brokers:9193,balsa-2.balsa-brokers:9193,balsa-3.balsa-brokers:9193
        - name: BALSA_BOOTSTRAP_EXPECT
          value: "3"
        - name: BALSA_LOG_FORMAT
          value: json
        - name: BALSA_MEMORY_LIMIT
          value: 1536MiB
        image: balsa:latest
        lifecycle:
          preStop:
            sleep:
              seconds: 5
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 10
          timeoutSeconds: 5
        name: balsa
        ports:
        - containerPort: 9092
          name: kafka
        - containerPort: 5672
          name: amqp
        - containerPort: 9876
          name: rocketmq
        - containerPort: 10911
          name: rocketmq-gw
        - containerPort: 10909
          name: rocketmq-vip
        - containerPort: 9192
          name: cluster
        - containerPort: 9193
          name: gossip
        - containerPort: 9193
          name: gossip-udp
          protocol: UDP
        - containerPort: 9644
          name: http
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /readyz/in-sync
            port: http
          periodSeconds: 2
          timeoutSeconds: 2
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
        - mountPath: /var/lib/balsa
          name: data
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: broker
            app.kubernetes.io/name: balsa
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
  updateStrategy:
    type: RollingUpdate
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes:
      - ReadWriteOncePod
      resources:
        requests:
          storage: 100Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
  name: balsa
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/name: balsa
  unhealthyPodEvictionPolicy: IfHealthyBudget
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: balsa
  name: balsa
spec:
  ingress:
  - ports:
    - port: kafka
    - port: amqp
    - port: rocketmq
    - port: rocketmq-gw
    - port: rocketmq-vip
    - port: http
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: broker
          app.kubernetes.io/name: balsa
    ports:
    - port: cluster
    - port: gossip
    - port: gossip-udp
      protocol: UDP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/name: balsa
  policyTypes:
  - Ingress
