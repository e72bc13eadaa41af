{{- if .Values.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "millrace.name" . }}
  {{- include "millrace.metadata" . | nindent 2 }}
    {{- range $key, $value := .Values.serviceMonitor.labels }}
    {{ quote $key }}: {{ quote $value }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "millrace.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  # These labels are those that `millrace generate prometheus-rules` expects.
  endpoints:
    {{- $cluster := .Values.serviceMonitor.cluster | default (print .Release.Namespace "/" .Release.Name) }}
    {{- range $job, $path := dict "millrace" "/metrics" "millrace-streams" "/metrics/streams" }}
    - port: http
      path: {{ $path }}
      relabelings:
        - {targetLabel: job, replacement: {{ $job }}}
        - {targetLabel: cluster, replacement: {{ quote $cluster }}}
    {{- end }}
{{- end }}
