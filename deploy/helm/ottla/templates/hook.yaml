{{- $hook := .Values.hook | default dict }}
{{- if dig "enabled" true $hook }}
{{- $cluster := include "ottla.fullname" . }}
{{- $name := print $cluster "-hook" }}
{{- $checksName := and (include "ottla.mayHaveReleaseName" .) (ne $cluster .Release.Name) }}

{{- /* The hook runs before the release's own Secrets and ConfigMaps exist, so it must start without them. */}}
{{- $volumes := include "ottla.volumes" . | fromYamlArray }}
{{- $env := include "ottla.env" . | fromYamlArray }}
{{- $envFrom := .Values.envFrom | default list | deepCopy }}
{{- include "ottla.makeOptional" (concat $volumes $env $envFrom) }}
{{- $awaitedVariables := list }}
{{- range .Values.env }}{{ if .valueFrom }}{{ $awaitedVariables = append $awaitedVariables .name }}{{ end }}{{ end }}
{{- $awaitedFolders := list }}
{{- range $mount := .Values.volumeMounts }}
  {{- range $volumes }}
    {{- if and (eq .name $mount.name) (or .secret .configMap .projected) }}{{ $awaitedFolders = append $awaitedFolders $mount.mountPath }}{{ end }}
  {{- end }}
{{- end }}
{{- /* It cannot start without its image, but an installation can do without the hook. */}}
{{- $events := "pre-install,pre-upgrade,pre-rollback" }}
{{- range .Values.imagePullSecrets }}
  {{- if and $.Release.IsInstall (not (lookup "v1" "Secret" $.Release.Namespace .name)) }}{{ $events = "pre-upgrade,pre-rollback" }}{{ end }}
{{- end }}

{{- $early := dict "helm.sh/hook" $events "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $rights := include "ottla.metadata" (dict "root" . "name" $name "annotations" $early) }}
{{- $fixedLabels := include "ottla.hookSelector" . | fromJson -}}
apiVersion: v1
kind: ServiceAccount
metadata: {{ $rights }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ $rights }}
rules:
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote $cluster }}], verbs: [get, patch] }
  {{- if $checksName }}
  - { apiGroups: [""], resources: [services], resourceNames: [{{ quote .Release.Name }}], verbs: [get] }
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ $rights }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects: [{ kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }]
---
apiVersion: batch/v1
kind: Job
metadata: {{ include "ottla.metadata" (dict "root" . "name" $name "annotations" (merge (dict "helm.sh/hook" $events) ($hook.annotations | default dict))) }}
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{ mergeOverwrite (dict) (.Values.commonLabels | default dict) (.Values.podLabels | default dict) ($hook.podLabels | default dict) $fixedLabels | toJson }}
      annotations: {{ $hook.podAnnotations | default dict | toJson }}
    spec:
      {{- include "ottla.pod" . | nindent 6 }}
      {{- with (.Values.affinity | default dict).nodeAffinity }}
      affinity: { nodeAffinity: {{ toJson . }} }
      {{- end }}
      volumes: {{ append $volumes (dict "name" "data" "emptyDir" dict) | toJson }}
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      containers:
        - name: hook
          command: {{ list "bash" "-c" (print (.Files.Get "scripts/common.sh") (.Files.Get "scripts/hook.sh")) "hook" | toYaml | nindent 12 }}
          {{- include "ottla.container" . | nindent 10 }}
          envFrom: {{ toJson $envFrom }}
          env:
            {{- range $env }}
            - {{ toJson . }}
            {{- end }}
            - { name: BROKERS, value: {{ quote .Values.brokers }} }
            - { name: BOOTSTRAP, value: {{ regexReplaceAll "\\d@([^:]+):9093" (include "ottla.voters" .) "${1}:9091" | quote }} }
            - { name: RETIRE_ARGUMENTS, value: {{ quote .Values.retireArguments }} }
            - { name: AWAITED_VARIABLES, value: {{ join " " $awaitedVariables | quote }} }
            - { name: AWAITED_FOLDERS, value: {{ join "\n" $awaitedFolders | quote }} }
            - { name: CHART, value: {{ empty $checksName | ternary "" .Chart.Name | quote }} }
          {{- $little := dict "requests" (dict "cpu" "10m" "memory" "32Mi") "limits" .Values.resources.limits }}
          resources: {{ $hook.resources | default $little | toJson }}
{{- end }}
