# See docs/how-to/kubernetes.md.

# The number of nodes. Raise it to grow the cluster. Decommission the highest pods before you lower it.
replicas: 3

# The number of nodes with which the cluster starts: 1, 3 or 5. It equals `replicas` at the first install, and never changes.
founders: 3

# The numbers of pods that must not start a node, during the recovery from a lost majority. It stops no running pod.
stopped: []

# The image from docker/Dockerfile.
image: flotilla
imagePullSecrets: []

# The Secret with the directory node/ of `flotilla init --peer-secret`. The default is RELEASE-node.
secretName: ""

# Settings of flotillad (docs/reference/configuration.md), such as `memory-bytes: 1GiB`. A change restarts the pods one at a time.
settings: {}

# For the backup, which `settings.archive` turns on: the service account whose role may use the bucket, or a ReadWriteMany
# claim that all pods mount at /mnt/archive.
serviceAccountName: ""
archiveClaimName: ""

# The ports of the optional protocols, for clients inside Kubernetes: `sqs: 9324`, `nats: 4222`, `stomp: 61613`,
# `pulsar: 6650`, and `management: 15672` for the management API of RabbitMQ.
protocols: {}

# Kubernetes rejects a plain change of these after the first install. The guide shows how to enlarge the volumes.
storage:
  size: 100Gi
  className: "" # the default class

resources:
  requests: {cpu: "1", memory: 1Gi}
  limits: {memory: 2Gi} # memory-bytes defaults to a quarter of this; the rest is page cache

# The event loops of each pod. With 0, it is one less than the CPU request, between 1 and 16, and at most one per GiB of the
# memory limit or per 256 MiB of settings.memory-bytes. A change restarts the pods one at a time.
cores: 0

# "required" gives each pod its own host. "preferred" lets pods share a host, whose failure can then stop the cluster.
antiAffinity: required
nodeSelector: {}
tolerations: []
podAnnotations: {}

# The label of a host that becomes the rack of its pod. Reading it needs a ClusterRole; with "" there is neither that nor a rack.
zoneLabel: topology.kubernetes.io/zone

# The time that clients need to find a pod's new IP address. The pod gets its leaderships back, and a rollout continues, only
# after it. It must exceed both the lifetime of cached DNS records and the clients' connect timeout, which are usually 30 s.
addressDelaySeconds: 35

clusterDomain: cluster.local

# A Service for each pod, for clients outside Kubernetes.
outside:
  type: None # None, NodePort or LoadBalancer
  domain: "" # with LoadBalancer, the pod RELEASE-0 advertises RELEASE-0.DOMAIN
  annotations: {} # of each Service; $(POD_NAME) in a value becomes the name of its pod
  sourceRanges: [] # with LoadBalancer, the networks that may connect, such as 192.0.2.0/24; by default all
  # The native and the Kafka ports that each pod publishes. Every core needs its own, so this also limits `cores`. With NodePort,
  # a change renumbers the ports: choose other nodePorts in the same upgrade.
  portsPerPod: 1
  # With NodePort, the ports of the first pod, in multiples of 10. Each release in a Kubernetes cluster needs its own.
  nodePorts: {clients: 30190, kafka: 30090, amqp: 30670, http: 30390}
