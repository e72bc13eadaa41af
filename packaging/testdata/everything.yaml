# Values that switch on every optional part of the chart.
image:
  pullSecrets: [{name: registry}]
replicas: 5
tlsSecret: tls
settings:
  log.format: json
  disk.free_min: 5000000000
  leaders.balance: off
storage: {className: fast}
antiAffinity: preferred
external:
  enabled: true
  host: "{{.NodeName}}.streams.example.com"
  annotations:
    external-dns.alpha.kubernetes.io/hostname: "{{ .NodeName }}.streams.example.com"
networkPolicy:
  clients: [{namespaceSelector: {matchLabels: {team: shop}}}]
serviceMonitor:
  enabled: true
  labels: {release: prometheus}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
podAnnotations: {team: shop}
priorityClassName: high
podLabels: {team: shop, app.kubernetes.io/name: other}
amqp: {enabled: true}
kafka: {enabled: true}
management: {enabled: true, tls: true}
definitionsSecret: definitions
userId: 1000620000
extraVolumes: [{name: authorities, configMap: {name: authorities}}]
extraVolumeMounts: [{name: authorities, mountPath: /etc/authorities}]
extraEnv: [{name: AWS_PROFILE, value: prod}]
podTemplate:
  spec:
    topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway}]
    containers: [{name: sidecar, image: localhost/sidecar}, {name: millrace, readinessProbe: {periodSeconds: 2}}]
