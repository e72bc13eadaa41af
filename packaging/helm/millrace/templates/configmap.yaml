{{- $name := include "millrace.name" . -}}
# The settings that depend on the number of replicas. In the pods' template, they would restart
# all pods whenever that number changes.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-members
  {{- include "millrace.metadata" . | nindent 2 }}
data:
  MILLRACE_BOOTSTRAP__EXPECT: {{ quote .Values.replicas }}
  {{- if gt (int .Values.replicas) 1 }}
  {{- $join := list }}
  {{- range until (int .Values.replicas) }}
    {{- $join = append $join (printf "%s-%d.%s:7081" $name . (include "millrace.domain" $)) }}
  {{- end }}
  MILLRACE_JOIN: {{ join "," $join | quote }}
  {{- end }}
