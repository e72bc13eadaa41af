# The defaults of the chart of release 0.2.
image:
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []
replicas: 3
clusterSecret: ""
tlsSecret: ""
clusterDomain: cluster.local
settings: {}
storage:
  size: 50Gi
  className: ""
stop:
  quorumSeconds: 600
  drainSeconds: 45
antiAffinity: required
external:
  enabled: false
  host: ""
  type: LoadBalancer
  annotations: {}
networkPolicy:
  enabled: true
  clients: []
serviceMonitor:
  enabled: false
  labels: {}
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi
nodeSelector: {}
tolerations: []
podAnnotations: {}
priorityClassName: ""
