# docs/operate/kubernetes.md explains these values.
image: ottla:latest
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# The objects have the release's name. As a dependency they are RELEASE-ottla, with any alias or nameOverride in place of `ottla`.
# These cannot change later.
nameOverride: ""
fullnameOverride: ""

# The number of pods. Each is a broker, and its index is its node id.
brokers: 3
# How many of the first pods are also the quorum's voters: 1, 3 or 5. This cannot change later.
controllers: 3
# Fills new brokers, and replaces the replicas of dead ones.
balancer: false
# More arguments for `ottla tools retire` in a scale-down, such as "--throttle 50000000".
retireArguments: ""
# Has Kubernetes refuse a scale-down that skips the hook. Installing this takes cluster-wide rights.
scaleGuard: true

# The nodes' settings, such as `num.partitions: 6`. Secret ones belong in `env`. Quote numbers of more than 15 digits.
settings: {}

# These cannot change later.
storage:
  size: 10Gi
  className: ""
  labels: {}
  annotations: {}
  # The data ends with the pod. This is only for a single node.
  ephemeral: false

# The machines' label that names their rack, such as topology.kubernetes.io/zone. Installing this takes cluster-wide rights.
rackLabel: ""
# Replicas on one machine lose power together. Turn this off only for a trial.
onePodPerMachine: true
# A new pod has a new address, and DNS and then a JVM each keep the old one for 30 s. A rollout waits this long for each pod.
startupDelaySeconds: 60
# An unready pod blocks the eviction of all others. With IfHealthyBudget, two unready pods also block each other.
podDisruptionBudget:
  enabled: true
  unhealthyPodEvictionPolicy: AlwaysAllow

# The Job that checks the settings before each change, and retires brokers before a scale-down.
hook:
  enabled: true
  annotations: {}
  podAnnotations: {}
  podLabels: {}
  # By default it requests little, and has the nodes' limits.
  resources: {}

# Each existingSecret may arrive with the release, and may be a template such as "{{ .Release.Name }}-tls".
tls:
  # A Secret with tls.crt, tls.key and ca.crt.
  existingSecret: ""
sasl:
  # A Secret whose key `users` is user:password[,user:password]... The first user is the nodes' own, and a super user.
  existingSecret: ""
# Without SASL, a NetworkPolicy admits only these peers to the ports for clients. By default they are the pods of this namespace.
# With none, it leaves those ports to your own policy, also for `external` and `monitoring`.
clients:
  - podSelector: {}

external:
  # NodePort or LoadBalancer gives each broker a Service for clients outside Kubernetes.
  type: ""
  # The name by which those clients reach a broker. Here and in the annotations, {id} stands for its id.
  host: ""
  annotations: {}
  # With NodePort, a broker's port is this plus its id. Load balancers use 9094.
  firstNodePort: 30092
  allowWithoutSasl: false
  loadBalancerClass: ""
  loadBalancerSourceRanges: []

monitoring:
  # This and the alerts need the Prometheus Operator.
  podMonitor: false
  # With SASL, a Secret with the `username` and `password` of a user who may describe the cluster. Without it, the lag gauges are missing.
  existingSecret: ""
  # The texts of deploy/prometheus/alerts.yml and deploy/grafana/ottla.json, from --set-file.
  alerts: ""
  dashboard: ""
  # The labels by which your Prometheus selects monitors and rules.
  labels: {}

# To back up all topics there, add the setting ottla.remote.backup: true.
tieredStorage:
  # s3://bucket/prefix. For another store, set OTTLA_REMOTE_URL in `env` instead.
  url: ""
  region: ""
  endpoint: ""
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  existingSecret: ""

# The labels are for all objects and pods, and the annotations for all objects.
commonLabels: {}
commonAnnotations: {}
serviceAnnotations: {}
serviceAccountAnnotations: {}
# An existing account for the nodes, in place of the chart's own.
serviceAccountName: ""
# More objects for the release, such as a Certificate. They may contain templates.
extraObjects: []

# These go to the nodes' pods as they are.
podAnnotations: {}
# onePodPerMachine and rackLabel add their rules to these two. The hook gets only the nodeAffinity.
affinity: {}
# A constraint without a labelSelector counts this cluster's pods.
topologySpreadConstraints: []
initContainers: []
sidecars: []
terminationGracePeriodSeconds: 120
resources:
  requests: { cpu: 500m, memory: 1Gi }
  limits: { memory: 1Gi }

# These go to the hook's pod too.
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
# This is merged into a read-only root file system without capabilities or privilege escalation.
containerSecurityContext: {}
env: []
envFrom: []
volumes: []
volumeMounts: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
runtimeClassName: ""
schedulerName: ""
dnsConfig: {}
hostAliases: []
