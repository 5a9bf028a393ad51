{{- if .Values.podDisruptionBudget.enabled -}}
# A node drain evicts one broker at a time, so that two of three replicas remain. A broker that is not ready uses up the
# budget, and no second broker is evicted until its replicas have caught up.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "balsa.name" . }}
  {{- include "balsa.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels:
      {{- include "balsa.selector" . | nindent 6 }}
{{- end }}
