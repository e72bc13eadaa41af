{{/* A StatefulSet's name must leave room for its revision in a label of 63 characters. */}}
{{- define "millrace.name" -}}
{{- contains "millrace" .Release.Name | ternary .Release.Name (print .Release.Name "-millrace") | replace "." "-" | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "millrace.selector" -}}
app.kubernetes.io/name: millrace
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{/* The metadata of every object. It ends with the labels, so that callers can add some. */}}
{{- define "millrace.metadata" -}}
namespace: {{ quote .Release.Namespace }}
labels:
  {{- include "millrace.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ quote .Chart.AppVersion }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "millrace.streamPorts" -}}
- {name: stream, port: 5552}
{{- if .Values.tlsSecret }}
- {name: stream-tls, port: 5551}
{{- end }}
{{- if include "millrace.amqp" . }}
- {name: amqp, port: 5672}
{{- if .Values.tlsSecret }}
- {name: amqp-tls, port: 5671}
{{- end }}
{{- end }}
{{- if include "millrace.kafka" . }}
- {name: kafka, port: 9092}
{{- if .Values.tlsSecret }}
- {name: kafka-tls, port: 9093}
{{- end }}
{{- end }}
{{- end }}

{{/* The values of older charts lack the keys amqp, kafka and management, and `helm upgrade --reuse-values` keeps it so. */}}
{{- define "millrace.amqp" -}}
{{- if (.Values.amqp).enabled }}yes{{ end }}
{{- end }}

{{- define "millrace.kafka" -}}
{{- if (.Values.kafka).enabled }}yes{{ end }}
{{- end }}

{{- define "millrace.management" -}}
{{- if (.Values.management).enabled }}yes{{ end }}
{{- end }}

{{- define "millrace.managementTLS" -}}
{{- if (.Values.management).tls }}yes{{ end }}
{{- end }}

{{- define "millrace.httpPorts" -}}
- {name: http, port: 7080}
{{- if .Values.tlsSecret }}
- {name: https, port: 7443}
{{- end }}
{{- if include "millrace.management" . }}
- {name: management, port: 15672}
{{- end }}
{{- if include "millrace.managementTLS" . }}
- {name: management-tls, port: 15671}
{{- end }}
{{- end }}

{{/* The domain of the pods' names. */}}
{{- define "millrace.domain" -}}
{{ include "millrace.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The nodes' settings, as a container's variables. None may depend on the number of replicas. */}}
{{- define "millrace.settings" -}}
{{- $name := include "millrace.name" . }}
{{- $domain := include "millrace.domain" . }}
{{- $hosts := list }}
{{- range list $name (print $name "-http") }}
  {{- $full := print . "." $.Release.Namespace }}
  {{- $hosts = concat $hosts (list . $full (print $full ".svc") (print $full ".svc." $.Values.clusterDomain)) }}
{{- end }}
{{- $hosts = append $hosts (print "$(POD_NAME)." $domain) }}
{{- /* Gossip gets the pod's address, because DNS may not know it yet when the pod starts.
       The data has a folder of its own, because the volume's top folder belongs to root. */}}
{{- $settings := dict
  "node.name" "$(POD_NAME)"
  "node.advertised" (print "$(POD_NAME)." $domain ":7081")
  "gossip.addr" "[$(POD_IP)]:7946"
  "advertised.host" (print "$(POD_NAME)." $domain)
  "http.hosts" (join "," $hosts)
  "data.dir" "/var/lib/millrace/data"
  "cluster.secret_file" "/etc/millrace/cluster/secret"
  "stop.quorum_timeout" .Values.stop.quorumSeconds
  "stop.drain_timeout" .Values.stop.drainSeconds
}}
{{- if and .Values.external.shared (not .Values.external.enabled) }}
  {{- fail "external.shared needs external.enabled" }}
{{- end }}
{{- if .Values.external.enabled }}
  {{- if .Values.external.shared }}
    {{- if contains ".NodeName" (print .Values.external.host (toJson .Values.external.annotations)) }}
      {{- fail "with external.shared all pods have one Service, so remove {{.NodeName}} from external.host and external.annotations" }}
    {{- end }}
  {{- else if and (gt (int .Values.replicas) 1) (not (contains ".NodeName" .Values.external.host)) }}
    {{- fail "external.host must contain {{.NodeName}}, because each pod has its own Service; or set external.shared" }}
  {{- end }}
  {{- $_ := set $settings "advertised.host" (required "set external.host" .Values.external.host) }}
{{- end }}
{{- if .Values.tlsSecret }}
  {{- $_ := merge $settings (dict "tls.cert" "/etc/millrace/tls/tls.crt" "tls.key" "/etc/millrace/tls/tls.key" "http.tls.addr" ":7443") }}
{{- end }}
{{- if .Values.adminSecret }}
  {{- $_ := merge $settings (dict "bootstrap.admin_user" (.Values.adminUser | default "admin") "bootstrap.admin_password_file" "/etc/millrace/admin/password") }}
{{- end }}
{{- if .Values.definitionsSecret }}
  {{- $_ := set $settings "definitions.file" "/etc/millrace/definitions/definitions.json" }}
{{- end }}
{{- with .Values.bucket }}
  {{- if .url }}
    {{- $_ := set $settings "bucket.url" .url }}
  {{- end }}
  {{- if and .credentialsSecret .useRole }}
    {{- fail "set bucket.credentialsSecret or bucket.useRole, not both" }}
  {{- else if .credentialsSecret }}
    {{- $_ := set $settings "bucket.credentials" "/etc/millrace/bucket/credentials" }}
  {{- else if .useRole }}
    {{- $_ := set $settings "bucket.credentials" "role" }}
  {{- else if and (hasPrefix "s3://" (print .url)) (not (hasKey ($.Values.settings | default dict) "bucket.credentials")) }}
    {{- fail "bucket.url needs credentials: set bucket.credentialsSecret, or bucket.useRole to ask the metadata service of EC2 or EKS" }}
  {{- end }}
{{- end }}
{{- if include "millrace.amqp" . }}
  {{- $_ := set $settings "amqp.addr" ":5672" }}
  {{- if .Values.tlsSecret }}
    {{- $_ := set $settings "amqp.tls.addr" ":5671" }}
  {{- end }}
{{- end }}
{{- if include "millrace.kafka" . }}
  {{- $_ := set $settings "kafka.addr" ":9092" }}
  {{- if .Values.tlsSecret }}
    {{- $_ := set $settings "kafka.tls.addr" ":9093" }}
  {{- end }}
{{- end }}
{{- if include "millrace.management" . }}
  {{- $_ := set $settings "management.addr" ":15672" }}
{{- end }}
{{- if include "millrace.managementTLS" . }}
  {{- if not .Values.tlsSecret }}
    {{- fail "management.tls needs tlsSecret" }}
  {{- end }}
  {{- $_ := set $settings "management.tls.addr" ":15671" }}
{{- end }}
{{- range $key, $value := .Values.settings }}
  {{- $_ := set $settings $key $value }}
{{- end }}
{{- range $key, $value := $settings }}
- name: MILLRACE_{{ replace "." "__" $key | upper }}
  {{- /* Helm would print a large number with an exponent. */}}
  value: {{ kindIs "float64" $value | ternary (int64 $value) $value | quote }}
{{- end }}
{{- end }}

{{/* Kubernetes replaces the pods from the last to the first, and doesn't look at the earlier ones.
     So an update takes a second node away if a pod before a ready one is down. */}}
{{- define "millrace.checkPods" -}}
{{- $top := first . }}
{{- $down := "" }}
{{- range until (int (last .).spec.replicas) }}
  {{- $pod := printf "%s-%d" (include "millrace.name" $top) . }}
  {{- if not (include "millrace.ready" (list $top $pod)) }}
    {{- $down = $pod }}
  {{- else if $down }}
    {{- fail (printf "%s is not ready, and this upgrade would stop %s too. Bring it back first, or add --set upgradeWhileDown=%d" $down $pod $top.Release.Revision) }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "millrace.ready" -}}
{{- $pod := lookup "v1" "Pod" (first .).Release.Namespace (last .) }}
{{- range dig "status" "conditions" list $pod }}
  {{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) }}yes{{ end }}
{{- end }}
{{- end }}

{{/* A removed node is not ready, so a surplus pod that is ready still counts towards quorums.
     The ConfigMap knows the number of pods while the StatefulSet is deleted to resize the volumes. */}}
{{- define "millrace.checkSurplus" -}}
{{- $top := first . }}
{{- $name := include "millrace.name" $top }}
{{- $namespace := $top.Release.Namespace }}
{{- $members := lookup "v1" "ConfigMap" $namespace (print $name "-members") }}
{{- $count := max (dig "spec" "replicas" 0 (last .)) (dig "data" "MILLRACE_BOOTSTRAP__EXPECT" 0 $members) | int }}
{{- $serving := list }}
{{- range untilStep (int $top.Values.replicas) $count 1 }}
  {{- $pod := printf "%s-%d" $name . }}
  {{- if include "millrace.ready" (list $top $pod) }}
    {{- $serving = append $serving $pod }}
  {{- end }}
{{- end }}
{{- with join " " $serving }}
  {{- fail (join "\n" (list
    (printf "replicas=%d would stop pods that still serve, and streams could lose their quorum." (int $top.Values.replicas))
    (printf "To keep them, use --reuse-values --set replicas=%d. To shrink the cluster, first run:" $count)
    (printf "  kubectl -n %s exec %s-0 -- millrace cluster remove %s --yes --wait" $namespace $name .)
    (printf "  kubectl -n %s wait pod %s --for condition=Ready=false --timeout 2m" $namespace .))) }}
{{- end }}
{{- end }}

{{/* The source of the nodes' racks: zone, list or none. New racks move replicas, so with "auto"
     an existing release uses zones only if its ConfigMap says that it has had racks. */}}
{{- define "millrace.racks" -}}
{{- $racks := .Values.racks | default "auto" }}
{{- if kindIs "slice" $racks }}list
{{- else if ne $racks "auto" }}{{ $racks }}
{{- else }}
  {{- $name := include "millrace.name" . }}
  {{- $existing := or (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-members")) (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
  {{- if and $existing (eq (dig "metadata" "annotations" "millrace/racks" "none" $existing) "none") }}none{{ else }}zone{{ end }}
{{- end }}
{{- end }}
