{{/* The name of the StatefulSet and of the clients' Service. Kubernetes makes labels of 63 characters from it, by adding 11. */}}
{{- define "quorate.name" -}}
{{- $name := contains "quorate" .Release.Name | ternary .Release.Name (printf "%s-quorate" .Release.Name) -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) -}}
{{- fail (printf "%s cannot be the name of the pods: it has to begin with a letter, and have no dots and at most 52 characters" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "quorate.image" -}}
{{- required "push the image to your registry, and name it with --set image=REGISTRY/quorate:TAG" .Values.image | quote -}}
{{- end -}}

{{- define "quorate.selector" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "quorate.labels" -}}
{{ include "quorate.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/*
The number of replicas: the value `replicas` when it changes, and else what the StatefulSet has, so that an upgrade does not undo
`kubectl scale`. The field cannot be left out instead, because Kubernetes would then set it to 1.
*/}}
{{- define "quorate.replicas" -}}
{{- $present := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "quorate.name" .) -}}
{{- $lastValue := dig "metadata" "annotations" "quorate/replicas-value" "" $present -}}
{{- $changedValue := eq (toString .Values.replicas) $lastValue | ternary 0 .Values.replicas -}}
{{- $changedValue | default (dig "spec" "replicas" 3 $present) -}}
{{- end -}}

{{/*
When replicas-hook.yaml runs; empty if never. Any revision may become the target of a rollback after `kubectl scale`. An upgrade needs the
hook only if the field has another manager now, also for a later rollback to a revision without the hook.

Helm 3 has no conflicts. A tool that only renders the chart gets no list from `lookup`, and might apply the hook as ordinary objects.
A revision with 0 replicas has no hook, so that a conflict can keep a rollback to it from stopping the cluster.
*/}}
{{- define "quorate.replicasHookEvents" -}}
{{- $isWanted := not (or .Values.skipReplicasHook (hasPrefix "v3." .Capabilities.HelmVersion.Version)) -}}
{{- if and $isWanted (ne (include "quorate.replicas" .) "0") (lookup "apps/v1" "StatefulSet" .Release.Namespace "") -}}
{{- $present := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "quorate.name" .) -}}
{{- $events := list "pre-rollback" -}}
{{- range dig "metadata" "managedFields" list $present -}}
{{- if and (hasKey (dig "fieldsV1" "f:spec" dict .) "f:replicas") (not (hasPrefix "helm" (dig "manager" "" .))) -}}
{{- $events = list "pre-rollback" "pre-upgrade" -}}
{{- end -}}
{{- end -}}
{{- join "," $events -}}
{{- end -}}
{{- end -}}

{{/* Kubernetes rejects a change of volumeClaimTemplates, so an upgrade keeps the size with which the release was installed. */}}
{{- define "quorate.storageSize" -}}
{{- $present := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "quorate.name" .) -}}
{{- $claim := dig "spec" "volumeClaimTemplates" (list dict) $present | first -}}
{{- .Values.storage.size | default (dig "spec" "resources" "requests" "storage" "24Gi" $claim) -}}
{{- end -}}

{{/*
OpenShift's restricted SCC assigns the ids itself, and rejects pods that name others. Members write files for their own user only, so
the kubelet has to open them to the fsGroup at each start: with OnRootMismatch a new user in the same group could not read them.
*/}}
{{- define "quorate.podSecurityContext" -}}
{{- $context := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") "fsGroupChangePolicy" "Always" -}}
{{- if not (.Capabilities.APIVersions.Has "security.openshift.io/v1") -}}
{{- $context = merge $context (dict "runAsUser" 2379 "runAsGroup" 2379 "fsGroup" 2379) -}}
{{- end -}}
{{- range $key, $value := .Values.podSecurityContext -}}
{{- $_ := set $context $key $value -}}
{{- if eq (toString $value) "auto" }}{{ $_ := unset $context $key }}{{ end -}}
{{- end -}}
{{- toJson $context -}}
{{- end -}}
