{{- $name := include "quorate.name" . -}}
# For clients: the members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  selector: {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 2379 }
---
# Gives each member a name, and lists them all. Members must find each other before they are ready, because readiness needs a quorum.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-members
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 2379 }
    - { name: peer, port: 2380 }
    - { name: metrics, port: 2381 }
