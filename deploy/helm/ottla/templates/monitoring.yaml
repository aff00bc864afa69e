{{- $metadata := include "ottla.metadata" (dict "root" . "labels" .Values.monitoring.labels) }}
{{- if .Values.monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{ $metadata }}
spec:
  selector: { matchLabels: {{ include "ottla.selector" . }} }
  # The alerts and the dashboard expect the job `ottla`, and an instance that keeps its name in a restart.
  podMetricsEndpoints:
    - port: http
      {{- with tpl (.Values.monitoring.existingSecret | default "") . }}
      basicAuth:
        username: { name: {{ quote . }}, key: username }
        password: { name: {{ quote . }}, key: password }
      {{- end }}
      relabelings:
        - { targetLabel: job, replacement: ottla }
        - { targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
        - { targetLabel: service, replacement: {{ include "ottla.fullname" . | quote }} }
{{- end }}
{{- with .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{ $metadata }}
spec: { groups: {{ (fromYaml .).groups | required "monitoring.alerts has no groups of rules; use --set-file" | toJson }} }
{{- end }}
{{- with .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{ include "ottla.metadata" (dict "root" $ "labels" (dict "grafana_dashboard" "1")) }}
data: { ottla.json: {{ and (fromJson .).panels . | required "monitoring.dashboard has no panels; use --set-file" | toJson }} }
{{- end }}
