# How many pods without data must find each other to bootstrap a cluster. Kept out of the pod template, where a change restarts all pods.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quorate.name" . }}-join
  labels: {{- include "quorate.labels" . | nindent 4 }}
data:
  count: {{ include "quorate.replicas" . | int | default 3 | min 3 | quote }}
