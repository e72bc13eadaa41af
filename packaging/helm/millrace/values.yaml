image:
  # Required: the repository that you pushed the image to.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of nodes, not the replication factor of streams. High availability needs at least three.
# Helm refuses to lower it until you have run `millrace cluster remove` for the last pods.
replicas: 3

# Required: a Secret whose key "secret" holds the secret that the nodes share.
clusterSecret: ""

# A Secret whose key "password" holds the password of a new cluster's first administrator.
# Without it, the cluster gets the user guest. Leave it empty for a cluster that began with guest.
adminSecret: ""
adminUser: admin

# A Secret whose key "definitions.json" holds users, permissions and streams in RabbitMQ's format.
# Each pod imports it when it starts.
definitionsSecret: ""

# Continuous backup and tiered storage. Put the other bucket.* settings, such as the local retention
# bucket.local_max_age, into `settings`.
bucket:
  # s3://BUCKET/PREFIX, or file:///PATH in one of extraVolumes that all pods share.
  url: ""
  # A Secret whose key "credentials" has the form of ~/.aws/credentials.
  credentialsSecret: ""
  # In place of that Secret, the pods ask the metadata service of EC2 or EKS. An s3:// URL needs one of the two.
  useRole: false

# The pods' ServiceAccount, which may give them a role. The chart does not create it.
serviceAccountName: ""

# AMQP 0-9-1 on port 5672. With tlsSecret, the nodes serve it over TLS on port 5671 too.
amqp:
  enabled: false

# The Kafka protocol on port 9092. With tlsSecret, the nodes serve it over TLS on port 9093 too.
# Clients log in with SASL PLAIN, and are sent to the same host names as stream clients.
kafka:
  enabled: false

# RabbitMQ's management API.
management:
  # On port 15672, without TLS.
  enabled: false
  # On port 15671, over TLS. It needs tlsSecret, but not `enabled`.
  tls: false

# A Secret of type kubernetes.io/tls. With it, the nodes serve TLS on ports 5551 and 7443 too.
# The certificate must cover the name that clients connect to first, and the names that they are then
# sent to: *.NAME-nodes.NAMESPACE.svc.cluster.local, where NAME is the StatefulSet's, or external.host.
tlsSecret: ""

clusterDomain: cluster.local

# Further settings by their full keys, such as `log.format: json`. They override the chart's own.
settings: {}

storage:
  # Helm can't resize existing volumes. After a change it prints the commands that do.
  size: 50Gi
  className: ""

stop:
  # How long a deleted pod keeps serving until `millrace check quorum` allows its stop.
  quorumSeconds: 600
  # How long it may then take to hand its leaders over.
  drainSeconds: 45

# An upgrade is refused if it would stop a pod while another one is down. The refusal names a
# revision; that number allows the one upgrade. true allows all, also later ones with --reuse-values.
upgradeWhileDown: false

# With "required", each pod needs a machine of its own. "preferred" lets pods share one.
antiAffinity: required

# The nodes' racks, over which each stream's replicas spread. A node.rack in settings or extraEnv wins.
#   zone       the pod's label topology.kubernetes.io/zone, where Kubernetes provides it
#   [a, b, c]  a rack for each pod, in the order of their numbers
#   none       no racks
#   auto       zone, unless Helm finds that the release already runs without racks
racks: auto

# Services for clients outside Kubernetes, with the stream, AMQP and Kafka ports.
# Stream and Kafka clients inside Kubernetes are then sent to external.host too.
external:
  enabled: false
  # One Service for all pods. Otherwise each pod gets its own.
  shared: false
  # The name that leads to the shared Service, such as "streams.example.com", or to a pod's
  # Service, such as "{{.NodeName}}.streams.example.com".
  host: ""
  type: LoadBalancer
  # {{.NodeName}} works here too, unless the Service is shared.
  annotations: {}

# Only this release's pods may reach the ports between nodes.
networkPolicy:
  enabled: true
  # The peers that may reach the stream, AMQP, Kafka and HTTP ports. An empty list allows all.
  clients: []

# This needs the Prometheus operator.
serviceMonitor:
  enabled: false
  labels: {}
  # The label that tells releases apart in alerts and dashboards. The default is NAMESPACE/RELEASE.
  cluster: ""

# A node keeps its memory below three quarters of the limit.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

nodeSelector: {}
tolerations: []
podAnnotations: {}
podLabels: {}
priorityClassName: ""

# The id of the pods' user and group. With "auto" the platform assigns them, as OpenShift does.
# Choose it before the first installation, because the user must own its files.
userId: 10001

# Further volumes and their mounts, such as one with the file for tls.client_ca.
extraVolumes: []
extraVolumeMounts: []

# Further variables in the form of a container's env, such as HTTPS_PROXY or AWS_PROFILE.
extraEnv: []

# Merges into the pods' template, for node affinity, spread constraints, sidecars and the like.
# A container merges with the one of the same name; the node's is called millrace. Its args replace
# the chart's. Other lists are appended, but an item with a known name or mountPath replaces the chart's.
# To change the kind of a probe, set its httpGet to null. Other empty keys change nothing.
podTemplate: {}
