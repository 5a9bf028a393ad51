apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: balsa
spec:
  template:
    spec:
      containers:
        - name: balsa
          env:
            # These come first, as in the base manifest, because later variables refer to them.
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            # Enables TLS, authentication and ACLs. The other settings here override its defaults.
            - { name: BALSA_SECURE, value: /etc/balsa/secure }
            - { name: BALSA_SSL_CERTIFICATE_LOCATION, value: /etc/balsa/secure/tls.crt }
            - { name: BALSA_SSL_KEY_LOCATION, value: /etc/balsa/secure/tls.key }
            - { name: BALSA_LISTENERS, value: "SASL_SSL://0.0.0.0:9092" }
            - { name: BALSA_ADVERTISED_LISTENERS, value: "SASL_SSL://$(POD_NAME).balsa-brokers.$(POD_NAMESPACE).svc:9092" }
            - { name: BALSA_AMQP_LISTEN, value: "SASL_SSL://0.0.0.0:5671" }
            - { name: BALSA_ROCKETMQ_LISTEN, value: "SASL_SSL://0.0.0.0:9876" }
            # Brokers verify host names in certificates, which contain DNS names but not pod IP addresses.
            - { name: BALSA_CLUSTER_ADVERTISE, value: "$(POD_NAME).balsa-brokers.$(POD_NAMESPACE).svc:9192" }
          livenessProbe:
            httpGet: { scheme: HTTPS }
          readinessProbe:
            httpGet: { scheme: HTTPS }
          volumeMounts:
            - { name: secure, mountPath: /etc/balsa/secure, readOnly: true }
      volumes:
        # Kubernetes updates the files when a secret changes, and the brokers reload a new certificate automatically.
        - name: secure
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: balsa-tls
              - secret:
                  name: balsa-secure
