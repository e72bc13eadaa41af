{{/* The template of the pods, with the value podTemplate. The selector wins, because it can't change. */}}
{{- define "millrace.mergedPod" -}}
{{- if .Values.podTemplate }}
  {{- $pod := include "millrace.pod" . | fromYaml }}
  {{- include "millrace.merge" (list $pod (deepCopy .Values.podTemplate)) }}
  {{- include "millrace.merge" (list $pod.metadata.labels (include "millrace.selector" . | fromYaml)) }}
  {{- $args := (first $pod.spec.containers).args }}
  {{- if and (eq (include "millrace.racks" .) "list") (not (has "/etc/millrace/rack.toml" $args)) }}
    {{- fail "with a list of racks, the args in podTemplate must include: --config, /etc/millrace/rack.toml" }}
  {{- end }}
  {{- toJson $pod }}
{{- else }}
  {{- include "millrace.pod" . }}
{{- end }}
{{- end }}

{{/* Merges the second object into the first. Helm's own merge replaces lists, so a sidecar would replace the node. */}}
{{- define "millrace.merge" -}}
{{- $base := first . }}
{{- range $key, $new := last . }}
  {{- $old := get $base $key }}
  {{- if and (kindIs "map" $old) (kindIs "map" $new) }}
    {{- include "millrace.merge" (list $old $new) }}
  {{- else if and (kindIs "slice" $old) (kindIs "slice" $new) (ne $key "args") }}
    {{- range $new }}
      {{- include "millrace.mergeItem" (list $base $key .) }}
    {{- end }}
  {{- else if and (kindIs "invalid" $new) (not (has $key (list "httpGet" "tcpSocket" "exec"))) }}
    {{- /* An empty key changes nothing, except that it removes a probe's handler to make room for another. */}}
  {{- else }}
    {{- $_ := set $base $key $new }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Adds an item to an object's list. A container merges with one of the same name. Any other item
     replaces its namesake, because a variable or a volume can have only one source. */}}
{{- define "millrace.mergeItem" -}}
{{- $base := first . }}
{{- $key := index . 1 }}
{{- $new := last . }}
{{- $id := eq $key "volumeMounts" | ternary "mountPath" "name" }}
{{- $items := list }}
{{- $found := false }}
{{- range $item := get $base $key }}
  {{- if and (kindIs "map" $new) (hasKey $new $id) (eq (get $item $id) (get $new $id)) }}
    {{- $found = true }}
    {{- if eq $key "containers" }}
      {{- include "millrace.merge" (list $item $new) }}
    {{- else }}
      {{- $item = $new }}
    {{- end }}
  {{- end }}
  {{- $items = append $items $item }}
{{- end }}
{{- $_ := set $base $key ($found | ternary $items (append $items $new)) }}
{{- end }}
