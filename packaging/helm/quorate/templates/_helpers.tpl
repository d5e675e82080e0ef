{{/* The name of the StatefulSet and of the clients' Service. Kubernetes makes labels of 63 characters from it, by adding 11. */}}
{{- define "quorate.name" -}}
{{- $name := contains "quorate" .Release.Name | ternary .Release.Name (printf "%s-quorate" .Release.Name) -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) -}}
{{- fail (printf "%s cannot be the name of the pods: it has to begin with a letter, and have no dots and at most 52 characters" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "quorate.selector" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "quorate.labels" -}}
{{ include "quorate.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* An upgrade that went back to a number of the chart's own would remove the members that `kubectl scale` has added. */}}
{{- define "quorate.replicas" -}}
{{- $present := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "quorate.name" .) -}}
{{- .Values.replicas | default (dig "spec" "replicas" 3 $present) -}}
{{- end -}}
