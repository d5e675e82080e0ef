{{- if not .Values.existingSecret -}}
{{- $name := printf "%s-join" (include "quorate.name" .) -}}
{{- $present := lookup "v1" "Secret" .Release.Namespace $name -}}
# Members let in whoever knows this. It is made once, and outlasts `helm uninstall` as the volumes do.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
  annotations: { helm.sh/resource-policy: keep }
# A tool that cannot look the secret up makes another, with which a new pod would not be let in. The API server refuses that.
immutable: true
data:
  secret: {{ dig "data" "secret" (randAlphaNum 40 | b64enc) $present | quote }}
{{- end }}
