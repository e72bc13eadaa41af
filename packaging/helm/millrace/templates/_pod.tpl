{{/* The template of the pods. Each change of it restarts them. */}}
{{- define "millrace.pod" -}}
{{- $bucketSecret := (.Values.bucket | default dict).credentialsSecret -}}
{{- $racks := include "millrace.racks" . -}}
{{- $annotations := .Values.podAnnotations -}}
{{- if eq $racks "list" -}}
  {{- /* A node reads its rack only when it starts. */ -}}
  {{- $annotations = merge (dict "millrace/racks" (join "," .Values.racks)) ($annotations | default dict) -}}
{{- end -}}
metadata:
  {{- /* The selector wins, because it can't change. */}}
  labels: {{ merge (include "millrace.selector" . | fromYaml) (.Values.podLabels | default dict) | toJson }}
  annotations: {{ toJson $annotations }}
spec:
  # On SIGTERM a node waits for its quorum check, drains, and then needs at most 30 s.
  terminationGracePeriodSeconds: {{ add .Values.stop.quorumSeconds .Values.stop.drainSeconds 45 }}
  automountServiceAccountToken: false
  {{- with .Values.serviceAccountName }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  enableServiceLinks: false
  imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
  nodeSelector: {{ toJson .Values.nodeSelector }}
  tolerations: {{ toJson .Values.tolerations }}
  priorityClassName: {{ quote .Values.priorityClassName }}
  securityContext:
    runAsNonRoot: true
    {{- $id := .Values.userId | default 10001 }}
    {{- if not (kindIs "string" $id) }}
    runAsUser: {{ int64 $id }}
    runAsGroup: {{ int64 $id }}
    fsGroup: {{ int64 $id }}
    {{- end }}
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile:
      type: RuntimeDefault
  affinity:
    podAntiAffinity:
      {{- if eq .Values.antiAffinity "required" }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              {{- include "millrace.selector" . | nindent 14 }}
      {{- end }}
      preferredDuringSchedulingIgnoredDuringExecution:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - weight: 100
          podAffinityTerm:
            topologyKey: {{ . }}
            labelSelector:
              matchLabels:
                {{- include "millrace.selector" $ | nindent 16 }}
        {{- end }}
  containers:
    - name: millrace
      image: "{{ required "set image.repository to the repository that you pushed the image to" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args: [server{{ if eq $racks "list" }}, --config, /etc/millrace/rack.toml{{ end }}]
      envFrom:
        - configMapRef: {name: {{ include "millrace.name" . }}-members}
      env:
        - name: POD_NAME
          valueFrom:
            fieldRef: {fieldPath: metadata.name}
        - name: POD_IP
          valueFrom:
            fieldRef: {fieldPath: status.podIP}
        {{- if eq $racks "zone" }}
        # This only changes the default, so any other rack wins. Without the label, the node has no rack.
        - name: MILLRACE_DEFAULT_NODE__RACK
          valueFrom:
            fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
        {{- end }}
        {{- include "millrace.settings" . | trim | nindent 8 }}
        {{- range .Values.extraEnv }}
        - {{ toJson . }}
        {{- end }}
      ports:
        - {name: stream, containerPort: 5552}
        - {name: http, containerPort: 7080}
        - {name: node, containerPort: 7081}
        - {name: gossip, containerPort: 7946}
        - {name: gossip-udp, containerPort: 7946, protocol: UDP}
        {{- if .Values.tlsSecret }}
        - {name: stream-tls, containerPort: 5551}
        - {name: https, containerPort: 7443}
        {{- end }}
        {{- if include "millrace.amqp" . }}
        - {name: amqp, containerPort: 5672}
        {{- if .Values.tlsSecret }}
        - {name: amqp-tls, containerPort: 5671}
        {{- end }}
        {{- end }}
        {{- if include "millrace.kafka" . }}
        - {name: kafka, containerPort: 9092}
        {{- if .Values.tlsSecret }}
        - {name: kafka-tls, containerPort: 9093}
        {{- end }}
        {{- end }}
        {{- if include "millrace.management" . }}
        - {name: management, containerPort: 15672}
        {{- end }}
        {{- if include "millrace.managementTLS" . }}
        - {name: management-tls, containerPort: 15671}
        {{- end }}
      # /healthz answers while the node starts, so no startup probe is needed.
      livenessProbe:
        httpGet: {path: /healthz, port: 7080}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /readyz, port: 7080}
        periodSeconds: 5
        timeoutSeconds: 3
      resources: {{ toJson .Values.resources }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - {name: data, mountPath: /var/lib/millrace}
        - {name: cluster, mountPath: /etc/millrace/cluster, readOnly: true}
        {{- if .Values.adminSecret }}
        - {name: admin, mountPath: /etc/millrace/admin, readOnly: true}
        {{- end }}
        {{- if .Values.tlsSecret }}
        - {name: tls, mountPath: /etc/millrace/tls, readOnly: true}
        {{- end }}
        {{- if .Values.definitionsSecret }}
        - {name: definitions, mountPath: /etc/millrace/definitions, readOnly: true}
        {{- end }}
        {{- if $bucketSecret }}
        - {name: bucket, mountPath: /etc/millrace/bucket, readOnly: true}
        {{- end }}
        {{- if eq $racks "list" }}
        - {name: racks, mountPath: /etc/millrace/rack.toml, subPathExpr: $(POD_NAME), readOnly: true}
        {{- end }}
        {{- range .Values.extraVolumeMounts }}
        - {{ toJson . }}
        {{- end }}
  volumes:
    - name: cluster
      secret:
        secretName: {{ required "set clusterSecret to the name of a Secret with the key \"secret\"" .Values.clusterSecret | quote }}
        defaultMode: 0440
    {{- range $volume, $secret := dict "admin" .Values.adminSecret "tls" .Values.tlsSecret "definitions" .Values.definitionsSecret "bucket" $bucketSecret }}
    {{- if $secret }}
    - name: {{ $volume }}
      secret:
        secretName: {{ quote $secret }}
        defaultMode: 0440
    {{- end }}
    {{- end }}
    {{- if eq $racks "list" }}
    - name: racks
      configMap: {name: {{ include "millrace.name" . }}-racks}
    {{- end }}
    {{- range .Values.extraVolumes }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
