{{- $name := include "ottla.fullname" . -}}
apiVersion: v1
kind: Service
metadata: {{ include "ottla.metadata" (dict "root" . "annotations" (merge (dict "ottla/chart" .Chart.Name) (.Values.serviceAnnotations | default dict))) }}
spec:
  clusterIP: None
  # A node becomes ready only after it has reached the others, and it may lead partitions before that.
  # A pod that lags is unready too, and still serves clients.
  publishNotReadyAddresses: true
  selector: {{ include "ottla.selector" . }}
  ports: [{ name: kafka, port: 9092 }, { name: broker, port: 9091 }, { name: controller, port: 9093 }, { name: http, port: 9664 }]
{{- $external := .Values.external }}
{{- range until (empty $external.type | ternary 0 (int .Values.brokers)) }}
{{- $annotations := toJson $external.annotations | replace "{id}" (toString .) | fromJson }}
---
apiVersion: v1
kind: Service
metadata: {{ include "ottla.metadata" (dict "root" $ "name" (printf "%s-%d-external" $name .) "annotations" $annotations) }}
spec:
  type: {{ $external.type }}
  {{- range $key := list "loadBalancerClass" "loadBalancerSourceRanges" }}
  {{- with get $external $key }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: {{ $name }}-{{ . }} }
  ports: [{ name: kafka, port: 9094{{ if eq $external.type "NodePort" }}, nodePort: {{ add $external.firstNodePort . }}{{ end }} }]
{{- end }}
