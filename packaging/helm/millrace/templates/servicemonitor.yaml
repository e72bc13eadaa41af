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
  # The job names match those that `millrace generate prometheus-rules` expects.
  endpoints:
    - port: http
      path: /metrics
      relabelings:
        - {targetLabel: job, replacement: millrace}
    - port: http
      path: /metrics/streams
      relabelings:
        - {targetLabel: job, replacement: millrace-streams}
{{- end }}
