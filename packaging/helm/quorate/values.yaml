# What packaging/Dockerfile makes, by the name under which your registry has it.
image: quorate
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# How many members there are. Without a number an installation has 3, and an upgrade keeps what `kubectl scale` has set.
replicas: null

clients:
  # With false, clients speak plain HTTP and need no certificate: whoever reaches the pods can use the cluster, unless it has users.
  tls: true
  # Further names by which clients reach the members, for the members' certificates. Those of the Service are there anyway.
  names: []

# A Secret of your own with the key "secret", 16 characters or more; whoever knows it can become a member. Without one the chart
# makes it. Tools that only render the chart (helm template, Argo CD) need this, because they would make another each time.
existingSecret: ""

# Further flags of the members, as variables, such as ETCD_AUTO_COMPACTION_RETENTION: 1h
env: {}
# Variables from Secrets, such as the AWS_* for ETCD_BACKUP_TO: [{ secretRef: { name: s3-keys } }]
envFrom: []

# Members are known by their names in this domain, so it cannot be changed later.
clusterDomain: cluster.local

storage:
  # The database may take 4 GiB (--quota-backend-bytes and --history-limit-bytes), as much again for a snapshot, and the log some.
  size: 10Gi
  # Without a name: the default class.
  className: ""

resources:
  requests: { cpu: 250m, memory: 512Mi }
  limits: { memory: 2Gi }

# Without one, members prefer nodes that have no other member.
affinity: {}
nodeSelector: {}
tolerations: []
podAnnotations: {}
priorityClassName: ""
