# How many pods without data have to meet before they begin a cluster. In the pods' template, a change of it would restart them all.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quorate.name" . }}-join
  labels: {{- include "quorate.labels" . | nindent 4 }}
data:
  count: {{ include "quorate.replicas" . | int | default 3 | min 3 | quote }}
