{{- $security := include "balsa.security" . -}}
{{- $https := include "balsa.https" . -}}
# The brokers. docs/kubernetes.md describes scaling: decommission a broker before you remove it.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "balsa.name" . }}
  {{- include "balsa.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ include "balsa.name" . }}-brokers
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
  minReadySeconds: {{ max 10 (div (include "balsa.dnsCache" .) 2) }}
  selector:
    matchLabels:
      {{- include "balsa.selector" . | nindent 6 }}
  # The volumes are kept when a pod or the StatefulSet is deleted.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [{{ .Values.persistence.accessMode }}]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  template:
    metadata:
      labels:
        {{- include "balsa.labels" (list . .Values.podLabels) | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      # A shutdown takes at most 30 s, after the 5 s of preStop and POD_STOP_WAIT.
      terminationGracePeriodSeconds: {{ add (include "balsa.stopWait" .) 60 }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- include "balsa.scheduling" . | nindent 6 }}
      containers:
        - name: balsa
          image: {{ include "balsa.image" . | toYaml }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          # The BALSA_* variables are broker settings; see docs/configuration.md. Keep BALSA_MEMORY_LIMIT below the
          # container's limit.
          {{- include "balsa.settings" . | nindent 10 }}
          {{- with .Values.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: amqp, containerPort: {{ include "balsa.amqpPort" . }} }
            - { name: rocketmq, containerPort: 9876 }
            - { name: rocketmq-gw, containerPort: 10911 }
            - { name: rocketmq-vip, containerPort: 10909 }
            - { name: cluster, containerPort: 9192 }
            - { name: gossip, containerPort: 9193 }
            - { name: gossip-udp, containerPort: 9193, protocol: UDP }
            - { name: http, containerPort: 9644 }
            {{- range include "balsa.externalPorts" . | fromYaml }}
            {{- if .listen }}
            - { name: {{ .target }}, containerPort: {{ .listen }} }
            {{- end }}
            {{- end }}
            - { name: rocketmq-grpc, containerPort: 8081 }
          # The HTTP port answers from the start, regardless of the cluster's state, so only a hung process is
          # restarted.
          livenessProbe:
            httpGet: { path: /healthz, port: http{{ if $https }}, scheme: HTTPS{{ end }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          # Unlike /readyz, this waits until the broker's replicas have caught up. Updates and evictions rely on it.
          readinessProbe:
            httpGet: { path: /readyz/in-sync, port: http{{ if $https }}, scheme: HTTPS{{ end }} }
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
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            {{- if eq $security "files" }}
            - { name: secure, mountPath: /etc/balsa/secure, readOnly: true }
            {{- else if eq $security "shared" }}
            - { name: secure, mountPath: /etc/balsa/shared, readOnly: true }
            {{- end }}
            - { name: data, mountPath: /var/lib/balsa }
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- if or (ne $security "off") .Values.extraVolumes }}
      volumes:
        {{- if eq $security "shared" }}
        - name: secure
          secret: { secretName: {{ include "balsa.sharedSecret" . | quote }}, defaultMode: 0440 }
        {{- else if eq $security "files" }}
        {{- $credentials := .Values.security.credentialsSecret | default (print (include "balsa.name" .) "-secure") }}
        # Kubernetes updates the files when a Secret changes, and the brokers reload a new certificate automatically.
        - name: secure
          projected:
            defaultMode: 0440
            sources:
              - secret: { name: {{ include "balsa.tlsSecret" . }} }
              - secret: { name: {{ quote $credentials }} }
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
