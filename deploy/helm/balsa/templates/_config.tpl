{{/* The text of a setting's value. Helm reads numbers as floats, and would print 604800000 as 6.048e+08. */}}
{{- define "balsa.settingValue" -}}
{{- if kindIs "slice" . -}}
  {{- range $i, $item := . }}{{ if $i }},{{ end }}{{ include "balsa.settingValue" $item }}{{ end -}}
{{- else if kindIs "string" . -}}
  {{- /* Kubernetes would expand $(NAME), and reduces $$ to $. */ -}}
  {{- replace "$" "$$" . -}}
{{- else if and (kindIs "float64" .) (ge . 0x1p53) -}}
  {{- fail (printf "put the number %v in quotes, because Helm rounds it" .) -}}
{{- else -}}
  {{- toJson . -}}
{{- end -}}
{{- end -}}

{{/* Copies .from into .into with dotted names, because `--set config.num.partitions=6` creates nested maps. */}}
{{- define "balsa.flatten" -}}
{{- range $key, $value := .from -}}
  {{- $name := print $.prefix $key -}}
  {{- if kindIs "map" $value -}}
    {{- include "balsa.flatten" (dict "from" $value "into" $.into "prefix" (print $name ".")) -}}
  {{- else if hasKey $.into $name -}}
    {{- fail (printf "config has %s twice; with --set, write config.%s" $name (replace "." "\\." $name)) -}}
  {{- else if not (kindIs "invalid" $value) -}}
    {{- $_ := set $.into $name (include "balsa.settingValue" $value) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The container's args and env: the derived variables, then config, then extraEnv. Each variable occurs once. */}}
{{- define "balsa.settings" -}}
{{- $args := list "serve" -}}
{{- with (include "balsa.externalPorts" . | fromYaml).rocketmqGateway -}}
  {{- $args = append $args (print "--set=balsa.rocketmq.gateway.port=10911," .listen) -}}
{{- end -}}
{{- $all := include "balsa.derivedEnv" . | replace "{id}" "$(BALSA_NODE_ID)" | fromYamlArray -}}

{{- $config := dict -}}
{{- include "balsa.flatten" (dict "from" .Values.config "into" $config "prefix" "") -}}
{{- $identity := "(node|broker).id|log.dirs?|join|bootstrap.expect" -}}
{{- $addresses := "(advertised.)?listeners|.*[.](listen|advertise|gateway.port|grpc.port)" -}}
{{- range $name, $value := $config -}}
  {{- $short := trimPrefix "balsa." $name -}}
  {{- if regexMatch (printf "^(%s|%s)$" $identity $addresses) $short -}}
    {{- fail (printf "config must not contain %s, which the chart derives; see external and extraEnv" $name) -}}
  {{- else if regexMatch "^[a-z0-9.]+$" $name -}}
    {{- $all = append $all (dict "name" (print "BALSA_" (replace "." "_" $short | upper)) "value" $value) -}}
  {{- else if hasPrefix "listener.name." $name -}}
    {{- /* No variable can spell a name such as listener.name.sasl_ssl.ssl.client.auth. */ -}}
    {{- $args = append $args (printf "--set=%s=%s" $name $value) -}}
  {{- else -}}
    {{- fail (printf "config: %s is not the name of a setting, such as num.partitions" $name) -}}
  {{- end -}}
{{- end -}}

{{- $names := list -}}
{{- $byName := dict -}}
{{- range concat $all (.Values.extraEnv | default list) -}}
  {{- $names = append $names .name -}}
  {{- $_ := set $byName .name . -}}
  {{- if not (or (kindIs "string" .value) (kindIs "invalid" .value)) -}}
    {{- $_ := set $byName .name (dict "name" .name "value" (include "balsa.settingValue" .value)) -}}
  {{- end -}}
{{- end -}}
{{- $env := list -}}
{{- range uniq $names -}}
  {{- $env = append $env (get $byName .) -}}
{{- end -}}
args: {{ toJson $args }}
env:
  {{- toYaml $env | nindent 2 }}
{{- end -}}
