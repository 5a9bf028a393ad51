{{/*
The variables that the chart derives. Kubernetes expands $(NAME) only if NAME comes earlier. Overlays of the plain
manifests may address variables by index, so add new ones at the end.
*/}}
{{- define "balsa.derivedEnv" -}}
{{- $security := include "balsa.security" . }}
{{- $secure := ne $security "off" }}
{{- $protocol := ternary "SASL_SSL://" "PLAINTEXT://" $secure }}
{{- $prefix := ternary $protocol "" $secure }}
{{- $subdomain := empty .Values.stableAddresses | ternary (printf ".%s-brokers" (include "balsa.name" .)) "" }}
{{- $host := printf "$(POD_NAME)%s.$(POD_NAMESPACE).svc" $subdomain }}
{{- $external := include "balsa.externalPorts" . | fromYaml }}
- name: POD_NAME
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
- name: POD_NAMESPACE
  valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
- name: POD_IP
  valueFrom: { fieldRef: { fieldPath: status.podIP } }
{{- if $external }}
- name: HOST_IP
  valueFrom: { fieldRef: { fieldPath: status.hostIP } }
{{- end }}
- name: BALSA_NODE_ID
  valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
# Kubernetes 1.35 and later copy the node's zone to the pod's labels. Otherwise the rack is empty.
- name: BALSA_BROKER_RACK
  valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
# A subdirectory, because the root of a new volume contains lost+found.
- { name: BALSA_LOG_DIRS, value: /var/lib/balsa/data }
# BALSA_SECURE also gives the listeners named EXTERNAL the protocol SASL_SSL.
{{- if eq $security "shared" }}
- { name: BALSA_SECURE, value: /etc/balsa/shared/secret }
- { name: BALSA_SSL_HOSTS, value: "{{ include "balsa.certificateHosts" . }}" }
{{- else if eq $security "files" }}
- { name: BALSA_SECURE, value: /etc/balsa/secure }
- { name: BALSA_SSL_CERTIFICATE_LOCATION, value: /etc/balsa/secure/tls.crt }
- { name: BALSA_SSL_KEY_LOCATION, value: /etc/balsa/secure/tls.key }
{{- end }}
- name: BALSA_LISTENERS
  value: "{{ $protocol }}0.0.0.0:9092{{ with $external.kafka }},EXTERNAL://0.0.0.0:{{ .listen }}{{ end }}"
- name: BALSA_ADVERTISED_LISTENERS
  value: "{{ $protocol }}{{ $host }}:9092
    {{- with $external.kafka }},EXTERNAL://{{ include "balsa.externalHost" $ }}:{{ .port }}{{ end }}"
- { name: BALSA_AMQP_LISTEN, value: "{{ $prefix }}0.0.0.0:{{ include "balsa.amqpPort" . }}" }
- name: BALSA_ROCKETMQ_LISTEN
  value: "{{ $prefix }}0.0.0.0:9876{{ with $external.rocketmq }},EXTERNAL://0.0.0.0:{{ .listen }}{{ end }}"
{{- with $external.rocketmqGateway }}
- { name: BALSA_ROCKETMQ_ADVERTISE, value: "{{ $host }},{{ include "balsa.externalHost" $ }}:{{ .port }}" }
{{- end }}
# Gossip spreads the new IP address of a restarted pod at once, whereas a DNS name would be cached. With your own
# certificates, brokers need the name, because those contain no pod addresses.
- { name: BALSA_CLUSTER_LISTEN, value: "0.0.0.0:9192" }
- { name: BALSA_CLUSTER_ADVERTISE, value: "{{ eq $security "files" | ternary $host "$(POD_IP)" }}:9192" }
- { name: BALSA_GOSSIP_LISTEN, value: "0.0.0.0:9193" }
- { name: BALSA_GOSSIP_ADVERTISE, value: "$(POD_IP):9193" }
- { name: BALSA_HTTP_LISTEN, value: "0.0.0.0:9644" }
{{ include "balsa.bootstrapEnv" . }}
- { name: BALSA_LOG_FORMAT, value: json }
{{- with ((.Values.resources).limits).memory | default ((.Values.resources).requests).memory }}
- { name: BALSA_MEMORY_LIMIT, value: {{ include "balsa.memoryLimit" . }} }
{{- end }}
# Older images ignore these two.
- { name: POD_STOP_WAIT, value: "{{ include "balsa.stopWait" . }}s" }
- { name: POD_DNS_CACHE, value: "{{ include "balsa.dnsCache" . }}s" }
{{- end -}}

{{/* This and the next template repeat their defaults, because `helm upgrade --reuse-values` ignores values.yaml. */}}
{{- define "balsa.stopWait" -}}
{{- hasKey .Values "stopWaitSeconds" | ternary .Values.stopWaitSeconds 604800 | int -}}
{{- end -}}

{{/* The address of a Service never changes, so its name may be cached for any time. */}}
{{- define "balsa.dnsCache" -}}
{{- if .Values.stableAddresses -}}
0
{{- else -}}
{{- hasKey .Values "dnsCacheSeconds" | ternary .Values.dnsCacheSeconds 60 | int -}}
{{- end -}}
{{- end -}}

{{/* The number of brokers that bootstrap the cluster, and that the others join. */}}
{{- define "balsa.initialCount" -}}
{{- .Values.initialReplicaCount | default .Values.replicaCount | default 3 | int -}}
{{- end -}}

{{/* Added pods must never form a second cluster, even while the others are down. See docs/design/dist.md. */}}
{{- define "balsa.bootstrapEnv" -}}
{{- $name := include "balsa.name" . }}
{{- $replicas := int .Values.replicaCount }}
{{- $count := include "balsa.initialCount" . | int }}
{{- if and $replicas (gt $count $replicas) }}
  {{- fail (printf "initialReplicaCount exceeds replicaCount: lower it to %d, and never raise it" $replicas) }}
{{- end }}
{{- if eq $count 1 }}
# Only brokers that expect the same number bootstrap together, so only broker 1 can. It first asks all other pods.
- { name: BALSA_JOIN, value: "{{ $name }}-brokers:9193" }
- { name: BALSA_BOOTSTRAP_EXPECT, value: "{id}" }
{{- else }}
# These are Services. The name of a pod would be cached with its old address, or as missing.
- name: BALSA_JOIN
  value: "{{ range until $count }}{{ if . }},{{ end }}{{ $name }}-{{ add1 . }}:9193{{ end }}"
- { name: BALSA_BOOTSTRAP_EXPECT, value: "{{ $count }}" }
{{- end }}
{{- end -}}

{{/* Three quarters of a Kubernetes quantity, which leaves room for memory that the Go runtime does not count. */}}
{{- define "balsa.memoryLimit" -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 -}}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) -}}
{{- $mebibytes := divf (mulf (trimSuffix $unit (toString .)) (get $units $unit) 0.75) $units.Mi | int -}}
{{- if lt $mebibytes 96 -}}
  {{- fail (printf "resources: the memory %v is not a quantity of at least 128Mi" .) -}}
{{- end -}}
{{- $mebibytes }}MiB
{{- end -}}
