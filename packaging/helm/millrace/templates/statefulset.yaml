{{- $name := include "millrace.name" . -}}
{{- $pod := include "millrace.mergedPod" . -}}
{{- /* Helm finds the running StatefulSet only if it has a cluster to ask. */ -}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $size := .Values.storage.size -}}
{{- include "millrace.checkSurplus" (list . $running) -}}
{{- if $running }}
  {{- $allowed := has (toString .Values.upgradeWhileDown) (list "true" (toString .Release.Revision)) }}
  {{- if and (ne (sha256sum $pod) (dig "metadata" "annotations" "millrace/pod-checksum" "" $running)) (not $allowed) }}
    {{- include "millrace.checkPods" (list . $running) }}
  {{- end }}
  {{- /* Kubernetes refuses any change of the claims' template. The notes say how to grow the claims. */}}
  {{- $size = (first $running.spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "millrace.metadata" . | nindent 2 }}
  annotations:
    millrace/pod-checksum: {{ sha256sum $pod | quote }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # No node is ready before it has found the others. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      {{- include "millrace.selector" . | nindent 6 }}
  template:
    {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote $size }}
