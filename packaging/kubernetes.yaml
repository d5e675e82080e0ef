# Three members in Kubernetes. Push the image to your registry, put its name into `image` below, and run `kubectl apply -f` on this file.
#
# Clients in the same namespace find them at http://quorate:2379. There are neither certificates nor users yet.
apiVersion: v1
kind: Service
metadata:
  name: quorate
  labels: { app.kubernetes.io/name: quorate }
spec:
  selector: { app.kubernetes.io/name: quorate }
  ports:
    - { name: client, port: 2379 }
---
# Gives each member a name. Members must find each other before they are ready, because readiness needs a quorum.
apiVersion: v1
kind: Service
metadata:
  name: quorate-members
  labels: { app.kubernetes.io/name: quorate }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: quorate }
  ports:
    - { name: client, port: 2379 }
    - { name: peer, port: 2380 }
    - { name: metrics, port: 2381 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
  labels: { app.kubernetes.io/name: quorate }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: quorate }
---
# Members read the replica count, and whether their StatefulSet or namespace is being deleted.
# That distinguishes a shutdown of all pods from a rolling update.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: quorate
  labels: { app.kubernetes.io/name: quorate }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorate
  labels: { app.kubernetes.io/name: quorate }
rules:
  - apiGroups: [apps]
    resources: [statefulsets, statefulsets/scale]
    resourceNames: [quorate]
    verbs: [get]
  # A Role grants this for its own namespace only.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate
  labels: { app.kubernetes.io/name: quorate }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: quorate }
subjects:
  - { kind: ServiceAccount, name: quorate }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
  labels: { app.kubernetes.io/name: quorate }
spec:
  serviceName: quorate-members
  replicas: 3
  # Pods start in parallel, since one alone is never ready. Updates go one by one, but do not wait for a lower ordinal that is down.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: quorate }
  template:
    metadata:
      labels: { app.kubernetes.io/name: quorate }
    spec:
      serviceAccountName: quorate
      enableServiceLinks: false
      # A member stops within seconds, unless the quorum needs it (ETCD_KEEP_QUORUM). This limits that wait to 30 days.
      terminationGracePeriodSeconds: 2592000
      # PID 1 ignores SIGTERM until it has a handler, and would then run for the whole grace period. This makes the pause container PID 1.
      shareProcessNamespace: true
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: quorate }
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: quorate }
      affinity:
        podAntiAffinity:
          # With "required" instead, members never share a node, and a cluster of one node cannot run them.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app.kubernetes.io/name: quorate }
      securityContext:
        runAsNonRoot: true
        # On OpenShift, which assigns the ids itself, delete these three lines.
        runAsUser: 2379
        runAsGroup: 2379
        fsGroup: 2379
        fsGroupChangePolicy: Always
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: quorate
          image: ""
          imagePullPolicy: IfNotPresent
          env:
            - name: ETCD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            # Matters only to a member without data. Change it to "existing" once all three are ready, and apply this file again.
            # A member that loses its volume is then rejected, and its log output names the two commands that replace it.
            - name: ETCD_INITIAL_CLUSTER_STATE
              value: new
            - name: ETCD_INITIAL_CLUSTER
              value: "\
                quorate-0=http://quorate-0.quorate-members.$(NAMESPACE).svc:2380,\
                quorate-1=http://quorate-1.quorate-members.$(NAMESPACE).svc:2380,\
                quorate-2=http://quorate-2.quorate-members.$(NAMESPACE).svc:2380"
            - name: ETCD_INITIAL_ADVERTISE_PEER_URLS
              value: http://$(ETCD_NAME).quorate-members.$(NAMESPACE).svc:2380
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: http://$(ETCD_NAME).quorate-members.$(NAMESPACE).svc:2379
            - name: ETCD_KEEP_QUORUM
              value: "true"
            - name: ETCD_LISTEN_PEER_URLS
              value: http://0.0.0.0:2380
            - name: ETCD_LISTEN_CLIENT_URLS
              value: http://0.0.0.0:2379
            - name: ETCD_LISTEN_METRICS_URLS
              value: http://0.0.0.0:2381
            - name: ETCD_DATA_DIR
              value: /var/lib/quorate/data
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
          # Allows ten minutes to replay a large WAL. A member that waits for others counts as started.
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
            timeoutSeconds: 5
          resources:
            requests: { cpu: 250m, memory: 512Mi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/quorate }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        # Enough for a database of 4 GiB (--quota-backend-bytes and --history-limit-bytes) and one snapshot. ETCD_BACKUP_TO needs 24Gi.
        # Choose before the first apply: Kubernetes rejects a change.
        resources: { requests: { storage: 10Gi } }
