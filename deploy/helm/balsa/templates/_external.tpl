{{/* The host that external clients are given. It may contain {id}. */}}
{{- define "balsa.externalHost" -}}
{{- with .Values.external -}}
{{- if eq .type "NodePort" -}}
  {{- .host | default "$(HOST_IP)" -}}
{{- else -}}
  {{- required "external.host is required unless external.type is NodePort, such as balsa-{id}.example.com" .host -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
The external ports, by their keys in external.ports. "port" is the one that clients use, and may contain {id}. "target"
names the container's port. Kafka and RocketMQ tell clients where to connect, so they need listeners of their own.
*/}}
{{- define "balsa.externalPorts" -}}
{{- if .Values.external.enabled }}
{{- $ports := dict "kafka" 9092 "amqp" (include "balsa.amqpPort" .) "rocketmq" 9876 "rocketmqGateway" 10911 }}
{{- $_ := set $ports "rocketmqGrpc" 8081 }}
{{- if eq .Values.external.type "NodePort" }}
  {{- $ports = dict "kafka" "3009{id}" "amqp" "3067{id}" "rocketmq" "3087{id}" "rocketmqGateway" "3091{id}" }}
  {{- $_ := set $ports "rocketmqGrpc" "3081{id}" }}
{{- end }}
{{- $ports = mergeOverwrite $ports (.Values.external.ports | default dict) }}
{{- if has "kafka" .Values.external.protocols }}
kafka: { port: "{{ $ports.kafka }}", target: kafka-ext, listen: 9094, advertised: true }
{{- end }}
{{- if has "amqp" .Values.external.protocols }}
amqp: { port: "{{ $ports.amqp }}", target: amqp }
{{- end }}
{{- if has "rocketmq" .Values.external.protocols }}
rocketmq: { port: "{{ $ports.rocketmq }}", target: rocketmq-ext, listen: 9877 }
rocketmqGateway: { port: "{{ $ports.rocketmqGateway }}", target: rocketmq-gw-ext, listen: 10921, advertised: true }
{{- end }}
{{- if has "rocketmqGrpc" .Values.external.protocols }}
rocketmqGrpc: { port: "{{ $ports.rocketmqGrpc }}", target: rocketmq-grpc }
{{- end }}
{{- end }}
{{- end -}}

{{/* Fails on values that would expose the cluster by accident, or send clients to the wrong broker. */}}
{{- define "balsa.checkExternal" -}}
{{- if not (or (include "balsa.secure" .) .Values.external.allowAnonymous) -}}
  {{- fail "external access needs security, or external.allowAnonymous to admit every client" -}}
{{- end -}}
{{- $nodePort := eq .Values.external.type "NodePort" -}}
{{- $host := ternary "NODE" (include "balsa.externalHost" .) $nodePort -}}
{{- $used := dict -}}
{{- range $key, $p := include "balsa.externalPorts" . | fromYaml -}}
  {{- range until (int $.Values.replicaCount) -}}
    {{- $id := add1 . | toString -}}
    {{- $port := replace "{id}" $id $p.port -}}
    {{- if or (lt (atoi $port) 1) (gt (atoi $port) 65535) -}}
      {{- fail (printf "external.ports.%s gives broker %s the invalid port %s" $key $id $port) -}}
    {{- end -}}
    {{- $address := print (replace "{id}" $id $host) ":" $port -}}
    {{- if and (hasKey $used $address) (or $p.advertised $nodePort (ne (get $used $address) $key)) -}}
      {{- fail (printf "external.ports.%s: %s is used twice; use {id} to tell the brokers apart" $key $address) -}}
    {{- end -}}
    {{- $_ := set $used $address $key -}}
  {{- end -}}
{{- end -}}
{{- end -}}
