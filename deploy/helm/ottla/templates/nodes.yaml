{{- $metadata := include "ottla.metadata" (dict "root" .) }}
{{- $selector := include "ottla.selector" . }}
{{- $fixedLabels := set (fromJson $selector) "ottla/controllers" (toString .Values.controllers) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{ include "ottla.metadata" (dict "root" . "annotations" (dict "ottla/brokers" (toString .Values.brokers))) }}
spec:
  serviceName: {{ include "ottla.fullname" . | quote }}
  replicas: {{ .Values.brokers }}
  # The first startup needs all voters, and every later one a majority. Updates still go pod by pod.
  podManagementPolicy: Parallel
  # A selector is immutable, so the voters cannot change without Helm either.
  selector:
    matchLabels: {{ toJson $fixedLabels }}
  template:
    metadata:
      labels: {{ mergeOverwrite (dict) (.Values.commonLabels | default dict) (.Values.podLabels | default dict) $fixedLabels | toJson }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "ottla.pod" . | nindent 6 }}
      volumes:
        {{- include "ottla.volumes" . | nindent 8 }}
        {{- if .Values.storage.ephemeral }}
        - { name: data, emptyDir: {} }
        {{- end }}
      serviceAccountName: {{ include "ottla.serviceAccount" . | quote }}
      automountServiceAccountToken: {{ not (empty .Values.rackLabel) }}
      # A shutdown flushes all logs. One that is cut short counts as a crash.
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | default 120 | int }}
      {{- with include "ottla.affinity" . | fromJson }}
      affinity: {{ toJson . }}
      {{- end }}
      {{- with include "ottla.spread" . | fromYamlArray }}
      topologySpreadConstraints: {{ toJson . }}
      {{- end }}
      {{- with .Values.initContainers }}
      initContainers: {{ toJson . }}
      {{- end }}
      containers:
        - name: ottla
          command: {{ list "bash" "-c" (print (.Files.Get "scripts/common.sh") (.Files.Get "scripts/node.sh")) "node" | toYaml | nindent 12 }}
          {{- include "ottla.container" . | nindent 10 }}
          {{- with .Values.envFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          env:
            {{- include "ottla.env" . | nindent 12 }}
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
          readinessProbe: { httpGet: { path: "/health?in_sync", port: http }, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 2 }
          livenessProbe: { httpGet: { path: /health/alive, port: http }, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6 }
        {{- range .Values.sidecars }}
        - {{ toJson . }}
        {{- end }}
  {{- if not .Values.storage.ephemeral }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- range $key := list "labels" "annotations" }}
        {{- with get $.Values.storage $key }}
        {{ $key }}: {{ toJson . }}
        {{- end }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ .Values.storage.size }} } }
        {{ with .Values.storage.className }}storageClassName: {{ quote . }}{{ end }}
  {{- end }}
{{- $budget := .Values.podDisruptionBudget | default dict }}
{{- if dig "enabled" true $budget }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{ $metadata }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: {{ $budget.unhealthyPodEvictionPolicy | default "AlwaysAllow" }}
  selector: { matchLabels: {{ $selector }} }
{{- end }}
{{- if not .Values.serviceAccountName }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{ include "ottla.metadata" (dict "root" . "annotations" .Values.serviceAccountAnnotations) }}
{{- end }}
{{- if .Values.rackLabel }}
{{- $clusterWide := include "ottla.metadata" (dict "root" . "isClusterWide" true) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{ $clusterWide }}
rules: [{ apiGroups: [""], resources: [nodes], verbs: [get] }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{ $clusterWide }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ include "ottla.clusterWideName" . }} }
subjects: [{ kind: ServiceAccount, name: {{ include "ottla.serviceAccount" . | quote }}, namespace: {{ quote .Release.Namespace }} }]
{{- end }}
