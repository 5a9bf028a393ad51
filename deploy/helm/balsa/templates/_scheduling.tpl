{{- define "balsa.scheduling" -}}
{{- $brokers := dict "matchLabels" (include "balsa.selector" . | fromYaml) -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) -}}
{{- if and (not $affinity.podAntiAffinity) (ne .Values.podAntiAffinity "none") -}}
  {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $brokers -}}
  {{- if eq .Values.podAntiAffinity "preferred" -}}
    {{- $term = dict "weight" 100 "podAffinityTerm" $term -}}
  {{- end -}}
  {{- $rule := print .Values.podAntiAffinity "DuringSchedulingIgnoredDuringExecution" -}}
  {{- $_ := set $affinity "podAntiAffinity" (dict $rule (list $term)) -}}
{{- end -}}
{{- $spread := list -}}
{{- range .Values.topologySpreadConstraints -}}
  {{- $spread = append $spread (set (deepCopy .) "labelSelector" (.labelSelector | default $brokers)) -}}
{{- end -}}
{{- $fields := dict "affinity" $affinity "topologySpreadConstraints" $spread -}}
{{- range $name, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" -}}
  {{- if $value }}{{ $_ := set $fields $name $value }}{{ end -}}
{{- end -}}
{{- toYaml $fields -}}
{{- end -}}
