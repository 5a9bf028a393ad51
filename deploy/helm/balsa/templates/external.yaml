{{- $external := .Values.external }}
{{- if $external.enabled }}
{{- include "balsa.checkExternal" . }}
{{- if ne $external.type "None" }}
{{- range until (int .Values.replicaCount) }}
{{- $id := add1 . | toString }}
{{- $pod := print (include "balsa.name" $) "-" $id }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-external
  {{- include "balsa.metadata" $ | nindent 2 }}
  {{- with $external.annotations }}
  annotations: {{ toJson . | replace "{id}" $id }}
  {{- end }}
spec:
  type: {{ $external.type }}
  # A broker can lead some partitions while its other replicas catch up, so clients need it before it is ready.
  publishNotReadyAddresses: true
  {{- if and $external.externalTrafficPolicy (ne $external.type "ClusterIP") }}
  externalTrafficPolicy: {{ $external.externalTrafficPolicy }}
  {{- end }}
  {{- with $external.loadBalancerClass }}
  loadBalancerClass: {{ quote . }}
  {{- end }}
  {{- with $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "balsa.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    {{- range include "balsa.externalPorts" $ | fromYaml }}
    - name: {{ trimSuffix "-ext" .target }}
      port: {{ replace "{id}" $id .port }}
      targetPort: {{ .target }}
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ replace "{id}" $id .port }}
      {{- end }}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
