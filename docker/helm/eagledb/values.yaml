# Build it from docker/Dockerfile, and push it to a registry that your nodes can read.
image: eagledb:latest
# Empty is the default of Kubernetes.
imagePullPolicy: ""
imagePullSecrets: []

# The shape of the cluster, which `helm upgrade` changes. There are shards * (1 + replicas) pods. Automatic failover needs three shards,
# or three pods and a preset.
shards: 3
replicas: 1

# The name of a service for clients of Redis Sentinel. It needs `shards: 1` and `replicas: 1`, and adds a third pod, the witness. Each pod
# answers as a sentinel. Choose this at the installation.
sentinel: ""
# Gives the sentinels port 26379. Port 6379 then presents a single server, which more client libraries accept.
sentinelPort: false
# A Secret whose key `password` protects port 26379. Without one, that port only answers questions.
sentinelPasswordSecret: ""

# Choose durable or cache for a new installation. Empty keeps the defaults of earlier releases of the chart. The chart manages the
# passwords itself, so a preset shares no users.
preset: ""

# The server that replies follow, such as valkey-9.1. Empty is redis-8.8 with a preset, and otherwise redis-7.0.
dialect: ""

# A cache has neither lossless failover nor append-only files, and evicts keys at maxmemory. It is faster, and can lose writes.
# With a preset, this value has no effect.
cache: false

# A Secret whose key `password` is the password of clients and replicas. Without it, whoever reaches a pod has all rights.
passwordSecret: ""
# While you change the password: the Secret with the old one, which stays valid until you remove this value.
previousPasswordSecret: ""

# A Secret whose key `bus` is the secret of the cluster bus, of 16 bytes or more. Without it, the nodes derive one from the password.
# Without both, whoever reaches a pod can join the cluster.
busSecret: ""

tls:
  # A Secret with `tls.crt`, `tls.key` and `ca.crt`. Clients, replicas and the bus then use only TLS. The certificate must be valid for
  # both servers and clients. Choose this at the installation.
  secret: ""
  # Whether clients need a certificate too.
  authClients: false

networkPolicy:
  enabled: true
  # Who may reach the client port and the metrics port, as in the `from` of a NetworkPolicy. An empty list admits everybody.
  clients: []
  metrics: []
  # Nodes of the cluster outside this release, such as a witness. Nobody else reaches the bus.
  nodes: []

# It needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  labels: {}

# A continuous archive of the cluster. A standby writes none.
archive:
  # s3://BUCKET/PREFIX
  url: ""
  keep: 7d
  snapshotEvery: 24h
  # The time between two objects with new writes, if not 1s.
  interval: ""
  # A Secret whose keys become variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL.
  environmentSecret: ""
  # For a web identity.
  serviceAccountName: ""
  # A Secret whose key `key` encrypts the archive.
  keySecret: ""
  resources: {}

# An archive, perhaps the one above, which the installation restores. The pod needs scratch space for three times the data.
fromArchive:
  url: ""
  at: latest
  # As `eagledb archive list` shows it; 0 is the one that has that time.
  timeline: 0
  # Follow the archive instead, and refuse writes. After `eagledb standby promote`, set this to false.
  standby: false
  delay: 0s
  # As a standby, DELETE the keys that this cluster has taken as the active site.
  replace: false
  environmentSecret: ""
  serviceAccountName: ""
  keySecret: ""
  resources: {}

# The field of the pod that is its availability zone. A replica avoids the zone of its primary.
# Where pods have the label, use metadata.labels['topology.kubernetes.io/zone'].
zoneField: spec.nodeName

clusterDomain: cluster.local

# More options of the server, such as ["--maxmemory", "2gb"]. They override those of the chart.
extraArgs: []

storage:
  size: 8Gi
  # Empty for the default class.
  className: ""
  # Keep the pool in shared memory while the pod runs. Choose this if the data fit in memory and many keys change, as sessions do: a
  # network volume would slow the writes down. The pool is copied at each start and stop, for which a pod has 60 seconds.
  sharedMemory: false

# With limits.memory, maxmemory is (limit - 128 MiB) / 1.5. Without it, the preset cache takes requests.memory, or else 1Gi. That preset
# also fits storage.size by the same rule.
resources: {}

# These apply to the nodes and to the jobs.
nodeSelector: {}
tolerations: []
priorityClassName: ""
# Each replaces the chart's own context, which fits the restricted Pod Security Standard. That has the user and group 999, except on
# OpenShift, which assigns its own numbers.
podSecurityContext: {}
containerSecurityContext: {}

# These apply only to the nodes.
podAnnotations: {}
podLabels: {}
affinity: {}
# Empty spreads the pods over machines and zones, where that is possible.
topologySpreadConstraints: []
serviceAccountName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The Service to which clients connect first. They must also reach the address of each pod.
service:
  annotations: {}
