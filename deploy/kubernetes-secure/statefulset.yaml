# Generated from deploy/helm/balsa by `make manifests`.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: balsa
spec:
  template:
    spec:
      containers:
      - env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: BALSA_SECURE
          value: /etc/balsa/secure
        - name: BALSA_SSL_CERTIFICATE_LOCATION
          value: /etc/balsa/secure/tls.crt
        - name: BALSA_SSL_KEY_LOCATION
          value: /etc/balsa/secure/tls.key
        - name: BALSA_LISTENERS
          value: SASL_SSL://0.0.0.0:9092
        - name: BALSA_ADVERTISED_LISTENERS
          value: SASL_SSL://$(POD_NAME).balsa-brokers.$(POD_NAMESPACE).svc:9092
        - name: BALSA_AMQP_LISTEN
          value: SASL_SSL://0.0.0.0:5671
        - name: BALSA_ROCKETMQ_LISTEN
          value: SASL_SSL://0.0.0.0:9876
        - name: BALSA_CLUSTER_ADVERTISE
          value: $(POD_NAME).balsa-brokers.$(POD_NAMESPACE).svc:9192
        livenessProbe:
          httpGet:
            scheme: HTTPS
        name: balsa
        readinessProbe:
          httpGet:
            scheme: HTTPS
        volumeMounts:
        - mountPath: /etc/balsa/secure
          name: secure
          readOnly: true
      volumes:
      - name: secure
        projected:
          defaultMode: 288
          sources:
          - secret:
              name: balsa-tls
          - secret:
              name: balsa-secure
