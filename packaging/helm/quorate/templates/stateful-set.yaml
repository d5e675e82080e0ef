{{- $name := include "quorate.name" . -}}
{{- $service := printf "%s.%s" $name .Release.Namespace -}}
{{- $names := list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) -}}
{{- $members := printf "%s-members.%s.svc.%s" $name .Release.Namespace .Values.clusterDomain -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
  {{- with .Values.replicas }}
  annotations: { quorate/replicas-value: {{ quote . }} }
  {{- end }}
spec:
  serviceName: {{ $name }}-members
  replicas: {{ include "quorate.replicas" . }}
  # Pods start in parallel, since one alone is never ready. Updates go one by one, but do not wait for a lower ordinal that is down.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  # Nothing in here depends on the number of replicas, so that scaling restarts no member.
  template:
    metadata:
      labels: {{- include "quorate.selector" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      # A member stops within seconds, unless the quorum needs it (ETCD_KEEP_QUORUM). This limits that wait.
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | default 2592000 | int }}
      # PID 1 ignores SIGTERM until it has a handler, and would then run for the whole grace period. This makes the pause container PID 1.
      shareProcessNamespace: true
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "topologySpreadConstraints" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      affinity:
      {{- range $kind, $rules := .Values.affinity }}
        {{ $kind }}: {{ toJson $rules }}
      {{- end }}
      {{- /* The spread constraints below ignore nodes without a zone label. */}}
      {{- if not (hasKey (.Values.affinity | default dict) "podAntiAffinity") }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "quorate.selector" . | nindent 20 }}
      {{- end }}
      {{- if not .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "quorate.selector" . | nindent 14 }}
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "quorate.selector" . | nindent 14 }}
      {{- end }}
      securityContext: {{ include "quorate.podSecurityContext" . }}
      containers:
        - name: quorate
          image: {{ include "quorate.image" . }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          {{- with .Values.envFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          env:
            - name: ETCD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: ETCD_ADDRESS
              value: $(ETCD_NAME).{{ $members }}
            - name: ETCD_JOIN
              value: {{ $members }}
            - name: ETCD_JOIN_SECRET
              valueFrom:
                secretKeyRef: { name: {{ .Values.existingSecret | default (printf "%s-join" $name) | quote }}, key: secret }
            - name: ETCD_JOIN_COUNT
              valueFrom:
                configMapKeyRef: { name: {{ $name }}-join, key: count }
            - name: ETCD_FOLLOW_STATEFUL_SET
              value: "true"
            - name: ETCD_KEEP_QUORUM
              value: "true"
            {{- if .Values.clients.tls }}
            - name: ETCD_CERTIFICATE_NAMES
              value: {{ concat $names .Values.clients.names | join "," | quote }}
            {{- else }}
            - name: ETCD_LISTEN_CLIENT_URLS
              value: http://0.0.0.0:2379
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: http://$(ETCD_ADDRESS):2379
            {{- end }}
            - name: ETCD_LISTEN_METRICS_URLS
              value: http://0.0.0.0:2381
            - name: ETCD_DATA_DIR
              value: /var/lib/quorate/data
            {{- range $key, $value := .Values.env }}
            - name: {{ $key | quote }}
              {{- /* Helm would write a large number as 8.589934592e+09. */}}
              value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
          # Allows ten minutes to replay a large WAL.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 120
            terminationGracePeriodSeconds: 60
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          # Includes a linearizable read, so a rolling update continues only when the member has rejoined the quorum.
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/quorate }
            {{- $mountsTmp := false }}
            {{- range .Values.extraVolumeMounts }}
            {{- $mountsTmp = or $mountsTmp (eq (clean .mountPath) "/tmp") }}
            - {{ toJson . }}
            {{- end }}
            {{- if not $mountsTmp }}
            - { name: quorate-tmp, mountPath: /tmp }
            {{- end }}
      volumes:
        - { name: quorate-tmp, emptyDir: {} }
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  # Kubernetes keeps the volumes of pods that are scaled away. If it deleted them, scaling to 0 would delete the cluster.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: { requests: { storage: {{ include "quorate.storageSize" . | quote }} } }
