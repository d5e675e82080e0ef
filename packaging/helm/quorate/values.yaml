# Required: the image's name in your registry, with its tag (docs/guides/docker.md).
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# The number of members. If unset, an installation has 3, and an upgrade keeps the current number.
replicas: null

clients:
  # With false, clients speak plain HTTP and need no certificate: whoever reaches the pods can use the cluster, unless it has users.
  tls: true
  # Further names by which clients reach the members, for the members' certificates. Those of the Service are there anyway.
  names: []

# A Secret of your own with the key "secret", 16 characters or more; whoever knows it can become a member. Without one the chart
# makes it. Tools that only render the chart (helm template, Argo CD) need this, because they would make another each time.
existingSecret: ""

# Additional member flags, as environment variables, such as ETCD_AUTO_COMPACTION_RETENTION: 1h
# Encrypted backups: { ETCD_BACKUP_TO: s3://BUCKET/PREFIX, ETCD_BACKUP_ENCRYPT_TO: age1..., ETCD_BACKUP_S3_SSE: AES256 }
# With those, continuous backup, for a restore to any moment: { ETCD_BACKUP_CONTINUOUS: 10s }
# An audit log among the pods' logs: { ETCD_AUDIT_LOG: stdout }
env: {}
# Environment variables from Secrets, such as the AWS_* for ETCD_BACKUP_TO: [{ secretRef: { name: s3-keys } }]
envFrom: []
# Environment variables in container syntax, for those that need valueFrom.
extraEnv: []
# Further volumes of the pods, such as a CA bundle: [{ name: ca, configMap: { name: s3-ca } }]
extraVolumes: []
# The mount points of those volumes: [{ name: ca, mountPath: /etc/s3-ca }]. /tmp is an emptyDir unless you mount a volume there.
extraVolumeMounts: []

# Members are known by their names in this domain, so it cannot be changed later.
clusterDomain: cluster.local

storage:
  # If unset, an installation has 24Gi, and an upgrade keeps the current size. Kubernetes rejects a change of size.
  # Allow six times the sum of --quota-backend-bytes and --history-limit-bytes, which is 4 GiB by default (docs/guides/production-checklist.md).
  size: ""
  # If unset, the default storage class.
  className: ""

resources:
  requests: { cpu: 250m, memory: 512Mi }
  limits: { memory: 2Gi }

# Unless this has a podAntiAffinity, members prefer nodes that have no other member.
affinity: {}
# If unset, members are spread evenly over zones and nodes where that is possible.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
podAnnotations: {}
priorityClassName: ""
serviceAccountAnnotations: {}

# Overrides fields of the pods' securityContext. runAsUser, runAsGroup and fsGroup are 2379, except on OpenShift, which assigns them.
# "auto" leaves a field out.
podSecurityContext: {}

# A pod that is told to stop keeps serving while the quorum needs it, for at most this long: 30 days.
terminationGracePeriodSeconds: 2592000
# Under Helm 4 a hook runs a short-lived pod that prevents a conflict with `kubectl scale` (docs/reference/helm-chart.md). With true there is no hook.
skipReplicasHook: false
