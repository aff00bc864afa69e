{{- if and .Values.scaleGuard (gt (int .Values.brokers) 1) }}
{{- $name := include "ottla.fullname" . }}
{{- $metadata := include "ottla.metadata" (dict "root" . "isClusterWide" true) -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{ $metadata }}
spec:
  matchConstraints:
    namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: {{ quote .Release.Namespace }} } }
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [{{ quote $name }}]
        operations: [UPDATE]
  validations:
    # Stopping all pods is allowed. The hook's approval names a generation, so it ends with the next change.
    - expression: >-
        object.spec.?replicas.orValue(0) == 0 || object.spec.replicas >= oldObject.spec.?replicas.orValue(0) ||
        oldObject.metadata.?annotations[?'ottla/approved'].orValue('') ==
        string(object.spec.replicas) + ' after generation ' + string(oldObject.metadata.?generation.orValue(0))
      message: These brokers are not retired yet. Lower the chart's value `brokers`, and let the Job {{ $name }}-hook complete first.
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{ $metadata }}
spec: { policyName: {{ include "ottla.clusterWideName" . }}, validationActions: [Deny] }
{{- end }}
