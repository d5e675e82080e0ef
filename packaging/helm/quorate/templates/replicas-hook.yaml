{{- /*
`kubectl scale` makes kubectl the manager of spec.replicas, and Helm 4's server-side apply then fails for any other number. A rollback
applies a stored manifest, so no template can avoid that. This hook takes the field from its managers first.

It is a pod of its own because the right to patch the StatefulSet, which could run any pod in the namespace, must not stay with members.
*/ -}}
{{- $events := include "quorate.replicasHookEvents" . -}}
{{- if $events -}}
{{- $name := include "quorate.name" . -}}
{{- /* Helm deletes any object of this name. The dot keeps it apart from the objects of other releases, whose names have none. */ -}}
{{- $hook := printf "%s.replicas" $name -}}
{{- /* Without the label app.kubernetes.io/name, by which the Services and the disruption budget select members. */ -}}
{{- $labels := dict "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/managed-by" .Release.Service -}}
{{- $annotations := dict "helm.sh/hook" $events "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded,hook-failed" -}}
{{- $metadata := dict "name" $hook "labels" $labels "annotations" $annotations -}}
apiVersion: v1
kind: ServiceAccount
metadata: {{ toJson $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ toJson $metadata }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ $name }}]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ toJson $metadata }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $hook }} }
subjects:
  - { kind: ServiceAccount, name: {{ $hook }}, namespace: {{ .Release.Namespace | quote }} }
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-replicas
  labels: {{ toJson $labels }}
  {{- /* The sidecar of a service mesh would keep the pod from completing. */}}
  annotations: {{ merge (dict "helm.sh/hook-weight" "1" "sidecar.istio.io/inject" "false" "linkerd.io/inject" "disabled") $annotations | toJson }}
spec:
  serviceAccountName: {{ $hook }}
  restartPolicy: Never
  enableServiceLinks: false
  {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
  {{- with get $.Values $key }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  {{- /* The image may run on some nodes only. The members' anti-affinity is left out, because it could exclude every node. */}}
  {{- with get (.Values.affinity | default dict) "nodeAffinity" }}
  affinity: { nodeAffinity: {{ toJson . }} }
  {{- end }}
  securityContext: {{ include "quorate.podSecurityContext" . }}
  containers:
    - name: release-replicas
      image: {{ include "quorate.image" . }}
      imagePullPolicy: {{ .Values.imagePullPolicy }}
      command: [/opt/quorate/lib/node, --input-type=module-typescript, --eval]
      args: [{{ .Files.Get "files/release-replicas.ts" | toJson }}]
      env:
        - { name: STATEFUL_SET, value: {{ $name }} }
        - { name: NODE_EXTRA_CA_CERTS, value: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt }
      resources:
        requests: { cpu: 100m, memory: 128Mi }
        limits: { cpu: 500m, memory: 256Mi }
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
{{- end }}
