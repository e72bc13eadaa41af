{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "millrace.name" . }}
  {{- include "millrace.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "millrace.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "millrace.selector" . | nindent 14 }}
    - ports:
        - port: 5552
        - port: 7080
        {{- if .Values.tlsSecret }}
        - port: 5551
        - port: 7443
        {{- end }}
        {{- if include "millrace.amqp" . }}
        - port: 5672
        {{- if .Values.tlsSecret }}
        - port: 5671
        {{- end }}
        {{- end }}
        {{- if include "millrace.kafka" . }}
        - port: 9092
        {{- if .Values.tlsSecret }}
        - port: 9093
        {{- end }}
        {{- end }}
        {{- if include "millrace.management" . }}
        - port: 15672
        {{- end }}
        {{- if include "millrace.managementTLS" . }}
        - port: 15671
        {{- end }}
      {{- /* Kubernetes drops an empty list, and `kubectl diff` would then always find a change. */}}
      {{- with .Values.networkPolicy.clients }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
