apiVersion: v1
kind: Service
metadata: { name: {{ quote .Release.Name }}, {{ include "ottla.metadata" . }} }
spec:
  clusterIP: None
  # A node becomes ready only after it has reached the others, and it may lead partitions before that.
  publishNotReadyAddresses: true
  selector: { {{ include "ottla.labels" . }} }
  ports: [{ name: kafka, port: 9092 }, { name: broker, port: 9091 }, { name: controller, port: 9093 }, { name: http, port: 9664 }]
{{- $external := .Values.external }}
{{- range until (empty $external.type | ternary 0 (int .Values.brokers)) }}
{{- $annotations := toJson $external.annotations | replace "{id}" (toString .) }}
---
apiVersion: v1
kind: Service
metadata: { name: {{ $.Release.Name }}-{{ . }}-external, {{ include "ottla.metadata" $ }}, annotations: {{ $annotations }} }
spec:
  type: {{ $external.type }}
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-{{ . }} }
  ports: [{ name: kafka, port: 9094{{ if eq $external.type "NodePort" }}, nodePort: {{ add $external.firstNodePort . }}{{ end }} }]
{{- end }}
