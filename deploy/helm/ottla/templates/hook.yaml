{{- $name := print .Release.Name "-hook" }}
{{- $metadata := printf "name: %s, %s" $name (include "ottla.metadata" .) }}
{{- $events := `helm.sh/hook: "pre-install,pre-upgrade,pre-rollback"` }}
{{- $rights := print $events `, helm.sh/hook-weight: "-1", helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"` -}}
apiVersion: v1
kind: ServiceAccount
metadata: { {{ $metadata }}, annotations: { {{ $rights }} } }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { {{ $metadata }}, annotations: { {{ $rights }} } }
rules: [{ apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote .Release.Name }}], verbs: [get, patch] }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { {{ $metadata }}, annotations: { {{ $rights }} } }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects: [{ kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }]
---
apiVersion: batch/v1
kind: Job
metadata: { {{ $metadata }}, annotations: { {{ $events }} } }
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: { app.kubernetes.io/name: ottla-hook, app.kubernetes.io/instance: {{ quote .Release.Name }} }
    spec:
      {{- include "ottla.pod" . | nindent 6 }}
        - { name: data, emptyDir: {} }
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      containers:
        - name: hook
          command: {{ list "bash" "-c" (print (.Files.Get "scripts/common.sh") (.Files.Get "scripts/hook.sh")) "hook" | toYaml | nindent 12 }}
          {{- include "ottla.container" . | nindent 10 }}
            - { name: BROKERS, value: {{ quote .Values.brokers }} }
            - { name: BOOTSTRAP, value: {{ regexReplaceAll "\\d@([^:]+):9093" (include "ottla.voters" .) "${1}:9091" | quote }} }
            - { name: RETIRE_ARGUMENTS, value: {{ quote .Values.retireArguments }} }
          resources: { requests: { cpu: 10m, memory: 32Mi }, limits: {{ toJson .Values.resources.limits }} }
