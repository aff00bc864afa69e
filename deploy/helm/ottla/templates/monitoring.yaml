{{- $metadata := printf "name: %q, namespace: %q" .Release.Name .Release.Namespace }}
{{- if .Values.monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: { {{ $metadata }}, labels: {{ toJson .Values.monitoring.labels }} }
spec:
  selector: { matchLabels: { {{ include "ottla.labels" . }} } }
  # The alerts and the dashboard expect the job `ottla`, and an instance that keeps its name in a restart.
  jobLabel: app.kubernetes.io/name
  podMetricsEndpoints: [{ port: http, relabelings: [{ sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance }] }]
{{- end }}
{{- with .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: { {{ $metadata }}, labels: {{ toJson $.Values.monitoring.labels }} }
spec: { groups: {{ (fromYaml .).groups | required "monitoring.alerts has no groups of rules; use --set-file" | toJson }} }
{{- end }}
{{- with .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata: { {{ $metadata }}, labels: { grafana_dashboard: "1" } }
data: { ottla.json: {{ and (fromJson .).panels . | required "monitoring.dashboard has no panels; use --set-file" | toJson }} }
{{- end }}
