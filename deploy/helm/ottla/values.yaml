# docs/operate/kubernetes.md explains these values.
image: ottla:latest
imagePullSecrets: []

# The number of pods. Each is a broker, and its index is its node id.
brokers: 3
# How many of the first pods are also the quorum's voters: 1, 3 or 5. This cannot change later.
# With 1, topics get one replica by default, however many brokers there are.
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
  # The data ends with the pod. This is only for a single node.
  ephemeral: false

# The machines' label that names their rack, such as topology.kubernetes.io/zone. Installing this takes cluster-wide rights.
rackLabel: ""
# Replicas on one machine lose power together. Turn this off only for a trial.
onePodPerMachine: true
# A new pod has a new address, and DNS and then a JVM each keep the old one for 30 s. A rollout waits this long for each pod.
startupDelaySeconds: 60

tls:
  # A Secret with tls.crt, tls.key and ca.crt.
  existingSecret: ""
sasl:
  # A Secret whose key `users` is user:password[,user:password]... The first user is the nodes' own, and a super user.
  existingSecret: ""

external:
  # NodePort or LoadBalancer gives each broker a Service for clients outside Kubernetes.
  type: ""
  # The name by which those clients reach a broker. Here and in the annotations, {id} stands for its id.
  host: ""
  annotations: {}
  # With NodePort, a broker's port is this plus its id. Load balancers use 9094.
  firstNodePort: 30092
  allowWithoutSasl: false

monitoring:
  # This and the alerts need the Prometheus Operator.
  podMonitor: false
  # The texts of deploy/prometheus/alerts.yml and deploy/grafana/ottla.json, from --set-file.
  alerts: ""
  dashboard: ""
  # The labels by which your Prometheus selects monitors and rules.
  labels: {}

tieredStorage:
  # s3://bucket/prefix
  url: ""
  region: ""
  endpoint: ""
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  existingSecret: ""

# These go to Kubernetes as they are.
resources:
  requests: { cpu: 500m, memory: 1Gi }
  limits: { memory: 1Gi }
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
env: []
volumes: []
volumeMounts: []
nodeSelector: {}
tolerations: []
podAnnotations: {}
serviceAccountAnnotations: {}
