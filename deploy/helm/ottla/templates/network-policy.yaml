{{- /* With SASL, every port asks for a login. */}}
{{- if not .Values.sasl.existingSecret }}
{{- $nodes := include "ottla.selector" . }}
{{- $hook := include "ottla.hookSelector" . -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{ include "ottla.metadata" (dict "root" . "name" (print (include "ottla.fullname" .) "-nodes")) }}
spec:
  podSelector: { matchLabels: {{ $nodes }} }
  ingress:
    - from: [{ podSelector: { matchLabels: {{ $nodes }} } }, { podSelector: { matchLabels: {{ $hook }} } }]
    {{- with hasKey .Values "clients" | ternary .Values.clients (list (dict "podSelector" dict)) }}
    - from: {{ toJson . }}
      ports: [{ port: 9092 }, { port: 9664 }, { port: 8081 }]
    {{- if $.Values.external.type }}
    - ports: [{ port: 9094 }]
    {{- end }}
    {{- if $.Values.monitoring.podMonitor }}
    - from: [{ namespaceSelector: {}, podSelector: { matchLabels: { app.kubernetes.io/name: prometheus } } }]
      ports: [{ port: 9664 }]
    {{- end }}
    {{- end }}
{{- end }}
