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
{{- end }}

{{/* The nodes' settings, as a container's variables. */}}
{{- define "millrace.settings" -}}
{{- $name := include "millrace.name" . }}
{{- $namespace := printf "%s.svc.%s" .Release.Namespace .Values.clusterDomain }}
{{- $domain := printf "%s-nodes.%s" $name $namespace }}
{{- $join := list }}
{{- range until (int .Values.replicas) }}
  {{- $join = append $join (printf "%s-%d.%s:7081" $name . $domain) }}
{{- end }}
{{- $hosts := list $name (print $name "." .Release.Namespace) (print $name "." .Release.Namespace ".svc") (print $name "." $namespace) (print "$(POD_NAME)." $domain) }}
{{- /* Gossip gets the pod's address, because DNS may not know it yet when the pod starts.
       The data has a folder of its own, because the volume's top folder belongs to root. */}}
{{- $settings := dict
  "node.name" "$(POD_NAME)"
  "node.advertised" (print "$(POD_NAME)." $domain ":7081")
  "gossip.addr" "[$(POD_IP)]:7946"
  "advertised.host" (print "$(POD_NAME)." $domain)
  "http.hosts" (join "," $hosts)
  "data.dir" "/var/lib/millrace/data"
  "bootstrap.expect" .Values.replicas
  "cluster.secret_file" "/etc/millrace/cluster/secret"
  "stop.quorum_timeout" .Values.stop.quorumSeconds
  "stop.drain_timeout" .Values.stop.drainSeconds
}}
{{- if gt (len $join) 1 }}
  {{- $_ := set $settings "join" (join "," $join) }}
{{- end }}
{{- if .Values.external.enabled }}
  {{- if and (gt (int .Values.replicas) 1) (not (contains ".NodeName" .Values.external.host)) }}
    {{- fail "external.host must contain {{.NodeName}}, because clients tell nodes apart by their addresses" }}
  {{- end }}
  {{- $_ := set $settings "advertised.host" (required "set external.host" .Values.external.host) }}
{{- end }}
{{- if .Values.tlsSecret }}
  {{- $_ := merge $settings (dict "tls.cert" "/etc/millrace/tls/tls.crt" "tls.key" "/etc/millrace/tls/tls.key" "http.tls.addr" ":7443") }}
{{- end }}
{{- if .Values.adminSecret }}
  {{- $_ := merge $settings (dict "bootstrap.admin_user" (.Values.adminUser | default "admin") "bootstrap.admin_password_file" "/etc/millrace/admin/password") }}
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
