# The same brokers with TLS, authentication and ACLs: kubectl apply -k deploy/kubernetes-secure
#
# It needs two secrets. balsa-tls is an ordinary TLS secret with tls.crt, tls.key and ca.crt, as cert-manager writes it, for the hosts
# balsa, balsa.NAMESPACE.svc and *.balsa-brokers.NAMESPACE.svc. balsa-secure has gossip.keys and users. docs/security.md shows how to create both.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../kubernetes
patches:
  - path: statefulset.yaml
  # AMQP clients expect TLS at port 5671.
  - target: { kind: StatefulSet, name: balsa }
    patch: |
      - { op: test, path: /spec/template/spec/containers/0/ports/1/name, value: amqp }
      - { op: replace, path: /spec/template/spec/containers/0/ports/1/containerPort, value: 5671 }
  - target: { kind: Service }
    patch: |
      - { op: test, path: /spec/ports/1/name, value: amqp }
      - { op: replace, path: /spec/ports/1/port, value: 5671 }
