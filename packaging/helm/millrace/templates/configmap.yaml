{{- $name := include "millrace.name" . -}}
# The settings that depend on the number of replicas. In the pods' template, they would restart
# all pods whenever that number changes.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-members
  {{- include "millrace.metadata" . | nindent 2 }}
  annotations:
    millrace/racks: {{ include "millrace.racks" . }}
data:
  MILLRACE_BOOTSTRAP__EXPECT: {{ quote .Values.replicas }}
  {{- if gt (int .Values.replicas) 1 }}
  {{- $join := list }}
  {{- range until (int .Values.replicas) }}
    {{- $join = append $join (printf "%s-%d.%s:7081" $name . (include "millrace.domain" $)) }}
  {{- end }}
  MILLRACE_JOIN: {{ join "," $join | quote }}
  {{- end }}
{{- if eq (include "millrace.racks" .) "list" }}
{{- if lt (len .Values.racks) (int .Values.replicas) }}
  {{- fail (printf "racks needs an entry for each of the %d pods" (int .Values.replicas)) }}
{{- end }}
---
# Each pod mounts its own entry as its settings file.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-racks
  {{- include "millrace.metadata" . | nindent 2 }}
data:
  {{- range $i, $rack := .Values.racks }}
  {{ $name }}-{{ $i }}: {{ print "node.rack = " (quote $rack) | quote }}
  {{- end }}
{{- end }}
