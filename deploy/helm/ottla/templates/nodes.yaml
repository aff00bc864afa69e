{{- $name := quote .Release.Name }}
{{- $labels := include "ottla.labels" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: {{ $name }}, {{ include "ottla.metadata" . }}, annotations: { ottla/brokers: {{ quote .Values.brokers }} } }
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.brokers }}
  # The first startup needs all voters, and every later one a majority. Updates still go pod by pod.
  podManagementPolicy: Parallel
  # A selector is immutable, so the voters cannot change without Helm either.
  selector:
    matchLabels: { {{ $labels }}, ottla/controllers: {{ quote .Values.controllers }} }
  template:
    metadata:
      labels: { {{ $labels }}, ottla/controllers: {{ quote .Values.controllers }} }
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "ottla.pod" . | nindent 6 }}
        {{- if .Values.storage.ephemeral }}
        - { name: data, emptyDir: {} }
        {{- end }}
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: {{ not (empty .Values.rackLabel) }}
      # A shutdown flushes all logs. One that is cut short counts as a crash.
      terminationGracePeriodSeconds: 120
      {{- if .Values.onePodPerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { {{ $labels }} } } }
      {{- end }}
      {{- with .Values.rackLabel }}
      # The voters must be spread. A second strict rule for all pods could leave the last voter without a place.
      topologySpreadConstraints:
        - { topologyKey: {{ quote . }}, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: { matchLabels: { {{ $labels }} } } }
        - topologyKey: {{ quote . }}
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { {{ $labels }} }
            matchExpressions:
              - { key: apps.kubernetes.io/pod-index, operator: In, values: {{ until (int $.Values.controllers) | toStrings | toJson }} }
      {{- end }}
      containers:
        - name: ottla
          command: {{ list "bash" "-c" (print (.Files.Get "scripts/common.sh") (.Files.Get "scripts/node.sh")) "node" | toYaml | nindent 12 }}
          {{- include "ottla.container" . | nindent 10 }}
            - { name: POD_INDEX, valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } } }
            - { name: MACHINE, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - { name: RACK_LABEL, value: {{ quote .Values.rackLabel }} }
          ports: [{ name: kafka, containerPort: 9092 }, { name: http, containerPort: 9664 }]
          resources: {{ toJson .Values.resources }}
          # deploy/kubernetes/ottla.yaml explains the probes.
          startupProbe:
            httpGet: { path: /health/restart, port: http }
            initialDelaySeconds: {{ eq (int .Values.brokers) 1 | ternary 0 .Values.startupDelaySeconds }}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1000000000
          readinessProbe: { httpGet: { path: /health, port: http }, periodSeconds: 5, timeoutSeconds: 5 }
          livenessProbe: { httpGet: { path: /health/alive, port: http }, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6 }
  {{- if not .Values.storage.ephemeral }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ .Values.storage.size }} } }
        {{ with .Values.storage.className }}storageClassName: {{ quote . }}{{ end }}
  {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: {{ $name }}, {{ include "ottla.metadata" . }} }
spec: { maxUnavailable: 1, selector: { matchLabels: { {{ $labels }} } } }
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: {{ $name }}, {{ include "ottla.metadata" . }}, annotations: {{ toJson .Values.serviceAccountAnnotations }} }
{{- if .Values.rackLabel }}
{{- $role := printf "ottla.%s.%s" .Release.Namespace .Release.Name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: {{ $role }} }
rules: [{ apiGroups: [""], resources: [nodes], verbs: [get] }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: {{ $role }} }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role }} }
subjects: [{ kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }]
{{- end }}
