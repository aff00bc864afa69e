{{- /* The rules that values.schema.json cannot state, or not with a clear message. */}}
{{- $name := include "ottla.fullname" . }}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,46}[a-z0-9])?$" $name) }}
  {{- fail (printf "%s becomes a host name, so it must begin with a letter and have no dots and at most 48 characters; set fullnameOverride" $name) }}
{{- end }}
{{- /* All charts of a release share .Release, so each copy of this one leaves a note there. Helm would merge objects of the same name. */}}
{{- if kindIs "map" .Release }}
{{- range $value, $taken := dict "fullnameOverride" $name "nameOverride" (include "ottla.name" .) }}
  {{- $note := printf "ottla %s %s" $value $taken }}
  {{- if hasKey $.Release $note }}
    {{- fail (printf "two copies of the chart have the name %s; set %s for the one that is not installed yet" $taken $value) }}
  {{- end }}
  {{- $_ := set $.Release $note true }}
{{- end }}
{{- end }}
{{- with .Values }}
{{- $voters := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name | dig "spec" "selector" "matchLabels" "ottla/controllers" "" }}
{{- if and $voters (ne $voters (toString .controllers)) }}
  {{- fail (printf "controllers cannot change from %s to %v" $voters .controllers) }}
{{- else if lt (int .brokers) (int .controllers) }}
  {{- fail (printf "brokers cannot be below %v, because these pods are the voters; a single node also needs controllers=1" .controllers) }}
{{- else if and .storage.ephemeral (gt (int .brokers) 1) }}
  {{- fail "storage.ephemeral is only for a single node" }}
{{- else if ne (empty .external.type) (empty .external.host) }}
  {{- fail "external.type and external.host need each other" }}
{{- else if and (eq .external.type "LoadBalancer") (not (contains "{id}" .external.host)) }}
  {{- fail "external.host needs {id}, because each broker has its own load balancer" }}
{{- else if and (or .external.loadBalancerClass .external.loadBalancerSourceRanges) (ne .external.type "LoadBalancer") }}
  {{- fail "external.loadBalancerClass and external.loadBalancerSourceRanges need external.type=LoadBalancer" }}
{{- else if and .serviceAccountName .serviceAccountAnnotations }}
  {{- fail "serviceAccountAnnotations are only for the chart's own account; leave out serviceAccountName" }}
{{- else if and .external.type (not .sasl.existingSecret) (not .external.allowWithoutSasl) }}
  {{- fail "external.type would let anybody in: set sasl.existingSecret or external.allowWithoutSasl" }}
{{- else if and .tieredStorage.url (not .tieredStorage.existingSecret) (not (hasKey .settings "ottla.remote.s3.credentials")) }}
  {{- fail "tieredStorage.url needs tieredStorage.existingSecret, or for a role the setting ottla.remote.s3.credentials" }}
{{- else if and .tieredStorage.existingSecret (not .tieredStorage.url) }}
  {{- fail "tieredStorage.existingSecret needs tieredStorage.url" }}
{{- else if and (get .settings "authorizer.class.name") (not .sasl.existingSecret) (not .tls.existingSecret) }}
  {{- fail "an authorizer needs sasl.existingSecret or tls.existingSecret, or it cannot tell the nodes from other clients" }}
{{- end }}
{{- $reserved := list "node.id" "broker.id" "process.roles" "listeners" "advertised.listeners" "broker.rack" "log.dir" "log.dirs" "metadata.log.dir"
  "ottla.sasl" "ottla.tls" "ottla.http.host" "ottla.http.port" "ottla.http.tls" "ottla.http.login.required" }}
{{- range .env }}
  {{- if has (trimPrefix "KAFKA_" .name | trimPrefix "CFG_" | lower | replace "_" ".") $reserved }}
    {{- fail (printf "env cannot have %s, which the chart decides" .name) }}
  {{- end }}
{{- end }}
{{- range $key, $value := .settings }}
  {{- if or (has $key $reserved) (hasKey (include "ottla.settings" $ | fromYaml) $key) }}
    {{- fail (printf "settings cannot have %s, which the chart decides" $key) }}
  {{- else if has (kindOf $value) (list "map" "slice" "invalid") }}
    {{- fail (printf "settings.%s must be a text, number or boolean; with --set, escape the dots: 'settings.num\\.partitions=6'" $key) }}
  {{- else if and (regexMatch "replication.factor$|^min.insync.replicas$" $key) (gt (int $value) (int $.Values.brokers)) }}
    {{- fail (printf "%s=%v needs more brokers" $key $value) }}
  {{- end }}
{{- end }}
{{- end }}
