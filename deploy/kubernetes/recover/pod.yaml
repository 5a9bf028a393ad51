# Runs `balsa cluster recover` on the volume of a broker whose pod is stopped. docs/disaster-recovery.md says when and how.
apiVersion: v1
kind: Pod
metadata:
  name: recover
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: balsa
      image: balsa:latest # as in statefulset.yaml
      # This only shows what would be done. Add --accept-data-loss to do it.
      args: [cluster, recover, --data-dir, /var/lib/balsa/data]
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop: [ALL]
      volumeMounts:
        - { name: data, mountPath: /var/lib/balsa }
  volumes:
    - name: data
      persistentVolumeClaim:
        claimName: data-balsa-1 # the volume of the surviving broker
