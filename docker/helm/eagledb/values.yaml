# Build it from docker/Dockerfile, and push it to a registry that your nodes can read.
image: eagledb:latest
imagePullSecrets: []

# The shape of a new cluster. There are shards * (1 + replicas) pods. Automatic failover needs three shards.
shards: 3
replicas: 1

# A Secret whose key `password` is the password of clients and replicas. Without it, whoever reaches a pod has all rights.
passwordSecret: ""

# A Secret whose key `bus` is the secret of the cluster bus, of 16 bytes or more. Without it, whoever reaches a pod can join the cluster.
busSecret: ""

# The field of the pod that is its availability zone. A replica avoids the zone of its primary.
# Where pods have the label, use metadata.labels['topology.kubernetes.io/zone'].
zoneField: spec.nodeName

clusterDomain: cluster.local

# More options of the server, such as ["--maxmemory", "2gb"].
extraArgs: []

storage:
  size: 8Gi
  # Empty for the default class.
  className: ""

resources: {}
nodeSelector: {}
tolerations: []
