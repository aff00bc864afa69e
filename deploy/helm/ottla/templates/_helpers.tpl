{{/* `helm upgrade --reuse-values` ignores values.yaml, so every value that is newer than 0.4.0 may be missing. */}}

{{- define "ottla.protocol" -}}
{{ if .Values.sasl.existingSecret }}SASL_{{ end }}{{ if .Values.tls.existingSecret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{- define "ottla.voters" -}}
{{- $name := include "ottla.fullname" . -}}
{{ range until (int .Values.controllers) }}{{ if . }},{{ end }}{{ . }}@{{ $name }}-{{ . }}.{{ $name }}.{{ $.Release.Namespace }}.svc:9093{{ end }}
{{- end }}

{{/* The settings that all nodes share. None depends on `brokers`, so scaling restarts no pod. */}}
{{- define "ottla.settings" -}}
{{- $protocol := include "ottla.protocol" . -}}
controller.quorum.voters: {{ include "ottla.voters" . }}
controller.listener.names: CONTROLLER
inter.broker.listener.name: BROKER
listener.security.protocol.map: CLIENT:{{ $protocol }},EXTERNAL:{{ $protocol }},BROKER:{{ $protocol }},CONTROLLER:{{ $protocol }}
ottla.balancer.enable: {{ .Values.balancer }}
{{- if .Values.sasl.existingSecret }}
sasl.mechanism.inter.broker.protocol: SCRAM-SHA-512
sasl.mechanism.controller.protocol: SCRAM-SHA-512
{{- end }}
{{- if .Values.tls.existingSecret }}
ssl.keystore.type: PEM
ssl.keystore.location: /tmp/node.pem
ssl.truststore.type: PEM
ssl.truststore.location: /etc/ottla/tls/ca.crt
listener.name.broker.ssl.client.auth: required
listener.name.controller.ssl.client.auth: required
{{- end }}
{{- range $value, $key := dict "url" "url" "region" "s3.region" "endpoint" "s3.endpoint" }}
{{ with get $.Values.tieredStorage $value }}ottla.remote.{{ $key }}: {{ quote . }}{{ end }}
{{- end }}
{{- end }}

{{/* What the pods of the nodes and of the hook share. */}}
{{- define "ottla.pod" -}}
# The variables that Kubernetes derives from a Service named kafka or ottla would be read as settings.
enableServiceLinks: false
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "runtimeClassName" "schedulerName" "dnsConfig" "hostAliases" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
securityContext: {{ toJson .Values.podSecurityContext }}
{{- end }}

{{- define "ottla.volumes" -}}
- { name: tmp, emptyDir: { medium: Memory } }
{{- with .Values.tls.existingSecret }}
- { name: tls, secret: { secretName: {{ tpl . $ | quote }} } }
{{- end }}
{{- range .Values.volumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* What their containers share, except for the variables. */}}
{{- define "ottla.container" -}}
image: {{ quote .Values.image }}
imagePullPolicy: {{ .Values.imagePullPolicy | default "IfNotPresent" }}
terminationMessagePolicy: FallbackToLogsOnError
{{- $restricted := dict "readOnlyRootFilesystem" true "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL")) }}
securityContext: {{ mergeOverwrite $restricted (.Values.containerSecurityContext | default dict) | toJson }}
args:
  {{- range $key, $value := mergeOverwrite dict .Values.settings (include "ottla.settings" . | fromYaml) }}
  {{- /* Only toJson prints a large number without an exponent. */}}
  - {{ printf "--set=%s=%s" $key (kindIs "string" $value | ternary $value (toJson $value)) | quote }}
  {{- end }}
volumeMounts:
  - { name: data, mountPath: /var/lib/kafka/data }
  - { name: tmp, mountPath: /tmp }
  {{- if .Values.tls.existingSecret }}
  - { name: tls, mountPath: /etc/ottla/tls, readOnly: true }
  {{- end }}
  {{- range .Values.volumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{- define "ottla.env" -}}
- { name: RELEASE, value: {{ quote .Release.Name }} }
- { name: FULL_NAME, value: {{ include "ottla.fullname" . | quote }} }
- { name: NAMESPACE, value: {{ quote .Release.Namespace }} }
- { name: CONTROLLERS, value: {{ quote .Values.controllers }} }
- { name: PROTOCOL, value: {{ include "ottla.protocol" . }} }
- { name: EXTERNAL_TYPE, value: {{ quote .Values.external.type }} }
- { name: EXTERNAL_HOST, value: {{ quote .Values.external.host }} }
- { name: FIRST_NODE_PORT, value: {{ quote .Values.external.firstNodePort }} }
{{- with .Values.sasl.existingSecret }}
- { name: OTTLA_SASL, valueFrom: { secretKeyRef: { name: {{ tpl . $ | quote }}, key: users } } }
{{- end }}
{{- /* These are for `ottla tools bucket` in a pod. */}}
{{- range $value, $name := dict "url" "URL" "region" "S3_REGION" "endpoint" "S3_ENDPOINT" }}
{{- with get $.Values.tieredStorage $value }}
- { name: OTTLA_REMOTE_{{ $name }}, value: {{ quote . }} }
{{- end }}
{{- end }}
{{- with .Values.tieredStorage.existingSecret }}
- { name: AWS_ACCESS_KEY_ID, valueFrom: { secretKeyRef: { name: {{ tpl . $ | quote }}, key: AWS_ACCESS_KEY_ID } } }
- { name: AWS_SECRET_ACCESS_KEY, valueFrom: { secretKeyRef: { name: {{ tpl . $ | quote }}, key: AWS_SECRET_ACCESS_KEY } } }
{{- end }}
{{- range .Values.env }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* Marks each reference to a Secret or ConfigMap in a list or dictionary as optional, in place. */}}
{{- define "ottla.makeOptional" -}}
{{- range $key, $value := . }}
  {{- if has $key (list "secret" "configMap" "secretRef" "configMapRef" "secretKeyRef" "configMapKeyRef") }}
    {{- $_ := set $value "optional" true }}
  {{- else if or (kindIs "int" $key) (has $key (list "valueFrom" "projected" "sources")) }}
    {{- include "ottla.makeOptional" $value }}
  {{- end }}
{{- end }}
{{- end }}
