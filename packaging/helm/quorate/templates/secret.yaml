{{- if not .Values.existingSecret -}}
{{- $name := printf "%s-join" (include "quorate.name" .) -}}
{{- $present := lookup "v1" "Secret" .Release.Namespace $name -}}
# The join secret: anyone who knows it can join. It is generated once, and survives `helm uninstall` as the volumes do.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
  annotations: { helm.sh/resource-policy: keep }
# A tool that cannot look up the secret generates another, with which new pods could not join. The API server rejects that change.
immutable: true
data:
  secret: {{ dig "data" "secret" (randAlphaNum 40 | b64enc) $present | quote }}
{{- end }}
