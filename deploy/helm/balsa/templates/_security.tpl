{{/*
The release's kind of security:

  shared  the brokers derive their credentials from one secret
  files   they read the user's own certificates, gossip keys and users
  off     there is none

The result is kept in the root context, because it costs requests to the API server.
*/}}
{{- define "balsa.security" -}}
{{- if not (hasKey . "balsaSecurity") -}}
  {{- $_ := set . "balsaSecurity" (include "balsa.chooseSecurity" .) -}}
{{- end -}}
{{- .balsaSecurity -}}
{{- end -}}

{{/* Not empty unless security is off. */}}
{{- define "balsa.secure" -}}
{{- if ne (include "balsa.security" .) "off" }}true{{ end -}}
{{- end -}}

{{/* The kind of security that the installed StatefulSet has. It is empty if there is none, or Helm cannot see it. */}}
{{- define "balsa.installedSecurity" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "balsa.name" .) -}}
  {{- $kind := "off" -}}
  {{- $kinds := dict "/etc/balsa/secure" "files" "/etc/balsa/shared/secret" "shared" -}}
  {{- range .spec.template.spec.containers -}}
    {{- range .env -}}
      {{- if eq .name "BALSA_SECURE" }}{{ $kind = get $kinds (toString .value) | default $kind }}{{ end -}}
    {{- end -}}
  {{- end -}}
  {{- $kind -}}
{{- end -}}
{{- end -}}

{{/* A release changes its kind of security only if the values ask for that. A new one is closed. */}}
{{- define "balsa.chooseSecurity" -}}
{{- $values := .Values.security -}}
{{- $installed := include "balsa.installedSecurity" . -}}
{{- $ownFiles := or $values.tlsSecret $values.credentialsSecret -}}
{{- if and $values.sharedSecret $ownFiles -}}
  {{- fail "security.sharedSecret cannot be combined with security.tlsSecret or security.credentialsSecret" -}}
{{- end -}}

{{- $kind := $installed | default (empty $ownFiles | ternary "shared" "files") -}}
{{- /* After an uninstallation, only the generated Secret shows which security the volumes have. */ -}}
{{- $wasShared := or (eq $installed "shared")
  (and (not $installed) (lookup "v1" "Secret" .Release.Namespace (include "balsa.sharedSecret" .))) -}}
{{- if eq (toString $values.enabled) "false" -}}
  {{- $kind = "off" -}}
{{- else if or $values.sharedSecret (and $wasShared (not $ownFiles)) -}}
  {{- $kind = "shared" -}}
{{- else if or $values.enabled $wasShared -}}
  {{- $kind = "files" -}}
{{- end -}}

{{- if and (has $installed (list "shared" "files")) (ne $kind $installed) -}}
  {{- if ne $kind "off" -}}
    {{- fail "a release cannot change between a shared secret and its own certificates: its brokers would split" -}}
  {{- else if not $values.allowDisable -}}
    {{- fail "this release is secured: pass its values again, or set security.allowDisable to open its data" -}}
  {{- end -}}
{{- end -}}
{{- $kind -}}
{{- end -}}

{{- define "balsa.sharedSecret" -}}
{{- .Values.security.sharedSecret | default (print (include "balsa.name" .) "-shared") -}}
{{- end -}}

{{/*
The generated secret, in Base64. It is generated only if Helm can see that there are no brokers yet. Otherwise it would
change at each rendering, and an open cluster would be closed without warning.
*/}}
{{- define "balsa.generatedSecret" -}}
{{- $namespace := .Release.Namespace -}}
{{- $name := include "balsa.name" . -}}
{{- $choices := print "Set security.sharedSecret to a Secret that you create with `kubectl create secret generic NAME "
  "--from-literal=secret=$(openssl rand -base64 32)`. For an existing cluster, set security.enabled instead: to true "
  "if it has its own certificates, or to false if it is open" -}}
{{- $existing := dig "data" "secret" "" (lookup "v1" "Secret" $namespace (include "balsa.sharedSecret" .)) -}}
{{- if $existing -}}
  {{- $existing -}}
{{- else if not (lookup "apps/v1" "StatefulSet" $namespace "") -}}
  {{- /* Even an empty list has fields, unless there is no connection. */ -}}
  {{- fail (print "without access to the cluster, as in `helm template`, the chart cannot keep a secret. " $choices) -}}
{{- else if or (include "balsa.installedSecurity" .)
  (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-1" $name)) -}}
  {{- fail (printf "%s has brokers or volumes already, but no generated secret. %s" $name $choices) -}}
{{- else -}}
  {{- randBytes 32 | b64enc -}}
{{- end -}}
{{- end -}}

{{/* Not empty if the HTTP port has TLS. config and extraEnv can change that. */}}
{{- define "balsa.https" -}}
{{- $https := include "balsa.secure" . -}}
{{- range (include "balsa.settings" . | fromYaml).env -}}
  {{- if and (eq .name "BALSA_HTTP_SECURITY") .value -}}
    {{- $https = ne (lower .value) "plaintext" | ternary "true" "" -}}
  {{- end -}}
{{- end -}}
{{- $https -}}
{{- end -}}

{{/* The further names in the certificate that a broker issues to itself. */}}
{{- define "balsa.certificateHosts" -}}
{{- $name := include "balsa.name" . -}}
{{- $hosts := list -}}
{{- range list $name "$(POD_NAME)" (printf "$(POD_NAME).%s-brokers" $name) -}}
  {{- $service := print . ".$(POD_NAMESPACE)" -}}
  {{- $hosts = concat $hosts (list . $service (print $service ".svc") (print $service ".svc.cluster.local")) -}}
{{- end -}}
{{- if .Values.external.enabled -}}
  {{- $hosts = append $hosts (include "balsa.externalHost" .) -}}
{{- end -}}
{{- concat $hosts (.Values.security.hosts | default list) | join "," -}}
{{- end -}}
