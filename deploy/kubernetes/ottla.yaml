# Three nodes, each a broker and a controller. Clients in the namespace connect to ottla:9092.
# It needs Kubernetes 1.28 or later. docs/operate/kubernetes.md explains the probes and the rolling restart.
apiVersion: v1
kind: Service
metadata:
  name: ottla
  labels: { app.kubernetes.io/name: ottla }
spec:
  clusterIP: None
  # A node becomes ready only after it has reached the others, and they have reached it.
  # A pod that lags is unready too, and still serves clients.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: ottla }
  ports:
    - { name: kafka, port: 9092 }
    - { name: controller, port: 9093 }
    - { name: http, port: 9664 }
---
# No port asks for a login. So only the nodes reach the controllers, and only this namespace the rest.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: ottla-nodes
  labels: { app.kubernetes.io/name: ottla }
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: ottla }
  ingress:
    - from: [{ podSelector: { matchLabels: { app.kubernetes.io/name: ottla } } }]
    - from: [{ podSelector: {} }]
      ports: [{ port: 9092 }, { port: 9664 }, { port: 8081 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ottla
  labels: { app.kubernetes.io/name: ottla }
spec:
  maxUnavailable: 1
  # A pod that lags or is broken can always be evicted, even if another is unready too.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: { app.kubernetes.io/name: ottla }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ottla
  labels: { app.kubernetes.io/name: ottla }
spec:
  serviceName: ottla
  replicas: 3
  # The first startup needs all voters, and every later one a majority. Updates still go pod by pod.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  selector:
    matchLabels: { app.kubernetes.io/name: ottla }
  template:
    metadata:
      labels: { app.kubernetes.io/name: ottla }
    spec:
      # The variables that Kubernetes derives from a Service named kafka or ottla would be read as settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # A shutdown flushes all logs. One that is cut short counts as a crash.
      terminationGracePeriodSeconds: 120
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        # Replicas on one machine lose power together. Remove this only for a trial on fewer machines.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: ottla }
      containers:
        - name: ottla
          image: ottla:latest
          imagePullPolicy: IfNotPresent
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: { fieldPath: metadata.namespace }
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: 0@ottla-0.ottla.$(POD_NAMESPACE).svc:9093,1@ottla-1.ottla.$(POD_NAMESPACE).svc:9093,2@ottla-2.ottla.$(POD_NAMESPACE).svc:9093
            - name: KAFKA_LISTENERS
              value: PLAINTEXT://:9092,CONTROLLER://:9093
            - name: KAFKA_ADVERTISED_LISTENERS
              value: PLAINTEXT://$(POD_NAME).ottla.$(POD_NAMESPACE).svc:9092
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: controller, containerPort: 9093 }
            - { name: http, containerPort: 9664 }
          # This gates a rolling restart: a new pod is not ready before all replicas are in sync again.
          # As a readiness probe it would make every pod unready when one is down. It never gives up,
          # because killing a node that recovers its logs, catches up or waits for another helps nobody.
          startupProbe:
            httpGet: { path: /health/restart, port: http }
            # A new pod has a new address. The cluster's DNS and then a JVM each keep the old one for up
            # to 30 s, and clients must have the new one before the next pod hands over its partitions.
            # minReadySeconds would not do, because evictions ignore it.
            initialDelaySeconds: 60
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1000000000
          # This gates a drain: a pod that is missing from an ISR without a spare replica uses up the disruption budget.
          readinessProbe:
            httpGet: { path: "/health?in_sync", port: http }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          livenessProbe:
            httpGet: { path: /health/alive, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            limits: { memory: 1Gi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/kafka/data }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
