{{/* The value `affinity`, with the rule of `onePodPerMachine`. */}}
{{- define "ottla.affinity" -}}
{{- $affinity := .Values.affinity | default dict | deepCopy }}
{{- if .Values.onePodPerMachine }}
  {{- $rules := $affinity.podAntiAffinity | default dict }}
  {{- $key := "requiredDuringSchedulingIgnoredDuringExecution" }}
  {{- $rule := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "ottla.selector" . | fromJson)) }}
  {{- $_ := set $affinity "podAntiAffinity" (set $rules $key (append (get $rules $key | default list) $rule)) }}
{{- end }}
{{- toJson $affinity }}
{{- end }}

{{/* The value `topologySpreadConstraints`, with the rules of `rackLabel`. */}}
{{- define "ottla.spread" -}}
{{- $selector := include "ottla.selector" . }}
{{- range .Values.topologySpreadConstraints }}
- {{ hasKey . "labelSelector" | ternary . (set (deepCopy .) "labelSelector" (dict "matchLabels" (fromJson $selector))) | toJson }}
{{- end }}
{{- with .Values.rackLabel }}
# The voters must be spread. A second strict rule for all pods could leave the last voter without a place.
- { topologyKey: {{ quote . }}, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: { matchLabels: {{ $selector }} } }
- topologyKey: {{ quote . }}
  maxSkew: 1
  whenUnsatisfiable: DoNotSchedule
  labelSelector:
    matchLabels: {{ $selector }}
    matchExpressions:
      - { key: apps.kubernetes.io/pod-index, operator: In, values: {{ until (int $.Values.controllers) | toStrings | toJson }} }
{{- end }}
{{- end }}
