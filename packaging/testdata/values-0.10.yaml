# The defaults of the chart of release 0.10.
image:
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []
replicas: 3
clusterSecret: ""
adminSecret: ""
adminUser: admin
definitionsSecret: ""
bucket:
  url: ""
  credentialsSecret: ""
  useRole: false
serviceAccountName: ""
amqp:
  enabled: false
kafka:
  enabled: false
management:
  enabled: false
  tls: false
tlsSecret: ""
clusterDomain: cluster.local
settings: {}
storage:
  size: 50Gi
  className: ""
stop:
  quorumSeconds: 600
  drainSeconds: 45
upgradeWhileDown: false
antiAffinity: required
racks: auto
external:
  enabled: false
  shared: false
  host: ""
  type: LoadBalancer
  annotations: {}
networkPolicy:
  enabled: true
  clients: []
serviceMonitor:
  enabled: false
  labels: {}
  cluster: ""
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
userId: 10001
extraVolumes: []
extraVolumeMounts: []
extraEnv: []
podTemplate: {}
