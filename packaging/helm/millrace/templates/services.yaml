{{- $name := include "millrace.name" . -}}
# The first address for clients and tools. It leads to any ready node.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "millrace.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "millrace.selector" . | nindent 4 }}
  # A client in load-balancer mode reconnects until it arrives at the node that it wants.
  sessionAffinity: None
  ports:
    {{- include "millrace.streamPorts" . | nindent 4 }}
    {{- include "millrace.httpPorts" . | nindent 4 }}
---
# The address for browsers. A login to the console is valid on one node only.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-http
  {{- include "millrace.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "millrace.selector" . | nindent 4 }}
  sessionAffinity: ClientIP
  ports:
    {{- include "millrace.httpPorts" . | nindent 4 }}
---
# Gives each pod a name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  {{- include "millrace.metadata" . | nindent 2 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "millrace.selector" . | nindent 4 }}
  ports:
    {{- include "millrace.streamPorts" . | nindent 4 }}
    - {name: http, port: 7080}
    - {name: node, port: 7081}
{{- if .Values.external.shared }}
---
# The one address that all nodes advertise. It leads to any ready node.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-external
  {{- include "millrace.metadata" . | nindent 2 }}
  annotations: {{ toJson .Values.external.annotations }}
spec:
  type: {{ .Values.external.type }}
  {{- if eq .Values.external.type "LoadBalancer" }}
  # The nodes then see the clients' own addresses, and limit each client by itself.
  externalTrafficPolicy: Local
  {{- end }}
  selector:
    {{- include "millrace.selector" . | nindent 4 }}
  ports:
    {{- include "millrace.streamPorts" . | nindent 4 }}
{{- else if .Values.external.enabled }}
{{- range until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" $name . }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}
  {{- include "millrace.metadata" $ | nindent 2 }}
  annotations: {{ regexReplaceAllLiteral "\\{\\{ *\\.NodeName *\\}\\}" (toJson $.Values.external.annotations) $pod }}
spec:
  type: {{ $.Values.external.type }}
  # A deleted pod counts as not ready, but it leads streams until it has drained.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    {{- include "millrace.streamPorts" $ | nindent 4 }}
{{- end }}
{{- end }}
