{{/* The name of the StatefulSet and the Service, and the beginning of all others. A parent chart can include it with .Subcharts.ottla. */}}
{{- define "ottla.fullname" -}}
{{- /* This remembers the result, because each lookup is a request. */}}
{{- if not (hasKey . "ottlaFullname") }}{{ $_ := set . "ottlaFullname" (.Values.fullnameOverride | default (include "ottla.defaultFullname" .)) }}{{ end }}
{{- .ottlaFullname }}
{{- end }}

{{- define "ottla.defaultFullname" -}}
{{- $name := printf "%s-%s" .Release.Name (include "ottla.shortName" .) }}
{{- if and .Chart.IsRoot (contains (.Values.nameOverride | default "") .Release.Name) }}
  {{- .Release.Name }}
{{- else if and (include "ottla.mayHaveReleaseName" .) (include "ottla.hasReleaseName" .) }}
  {{- .Release.Name }}
{{- else if gt (len $name) 48 }}
  {{- trunc 39 $name | trimSuffix "-" }}-{{ sha256sum $name | trunc 8 }}
{{- else }}
  {{- $name }}
{{- end }}
{{- end }}

{{/* The chart's name is its alias, if it has one. */}}
{{- define "ottla.shortName" -}}
{{ .Values.nameOverride | default .Chart.Name | lower | replace "_" "-" }}
{{- end }}

{{/* Up to 0.4.0, a dependency too had the release's name. It keeps that, or it would start again on empty volumes. */}}
{{- define "ottla.mayHaveReleaseName" -}}
{{ if not (or .Chart.IsRoot .Values.nameOverride .Values.fullnameOverride) }}true{{ end }}
{{- end }}

{{/* scripts/hook.sh asks the same, for those who render without a cluster. */}}
{{- define "ottla.hasReleaseName" -}}
{{- $service := lookup "v1" "Service" .Release.Namespace .Release.Name }}
{{- if and (eq (dig "spec" "selector" "app.kubernetes.io/name" "" $service) "ottla") (dig "spec" "publishNotReadyAddresses" false $service)
  (eq (dig "metadata" "annotations" "ottla/chart" .Chart.Name $service) .Chart.Name) }}true{{ end }}
{{- end }}

{{/* A selector is immutable, and up to 0.4.0 it ignored the alias. */}}
{{- define "ottla.name" -}}
{{ if and (eq (include "ottla.fullname" .) .Release.Name) (not .Values.nameOverride) }}ottla{{ else }}{{ include "ottla.shortName" . }}{{ end }}
{{- end }}

{{- define "ottla.selector" -}}
{{ dict "app.kubernetes.io/name" (include "ottla.name" .) "app.kubernetes.io/instance" .Release.Name | toJson }}
{{- end }}

{{- define "ottla.hookSelector" -}}
{{ dict "app.kubernetes.io/name" (print (include "ottla.name" .) "-hook") "app.kubernetes.io/instance" .Release.Name | toJson }}
{{- end }}

{{- define "ottla.serviceAccount" -}}
{{ .Values.serviceAccountName | default (include "ottla.fullname" .) }}
{{- end }}

{{- define "ottla.clusterWideName" -}}
ottla.{{ .Release.Namespace }}.{{ include "ottla.fullname" . }}
{{- end }}

{{/* An object's metadata. It takes a dictionary with `root`, and optionally `name`, `labels`, `annotations` and `isClusterWide`. */}}
{{- define "ottla.metadata" -}}
{{- $root := .root }}
{{- $origin := dict "app.kubernetes.io/managed-by" $root.Release.Service "app.kubernetes.io/version" $root.Chart.AppVersion
  "helm.sh/chart" (printf "ottla-%s" $root.Chart.Version | replace "+" "_") }}
{{- $labels := mergeOverwrite $origin ($root.Values.commonLabels | default dict) (include "ottla.selector" $root | fromJson) (.labels | default dict) }}
{{- $metadata := dict "name" (.name | default (include "ottla.fullname" $root)) "namespace" $root.Release.Namespace "labels" $labels }}
{{- if .isClusterWide }}{{ $metadata = dict "name" (include "ottla.clusterWideName" $root) "labels" $labels }}{{ end }}
{{- with mergeOverwrite (dict) ($root.Values.commonAnnotations | default dict) (.annotations | default dict) }}
  {{- $_ := set $metadata "annotations" . }}
{{- end }}
{{- toJson $metadata }}
{{- end }}
