# What undelete.test.ts deletes and brings back, apart from the custom resources.
{ apiVersion: v1, kind: Namespace, metadata: { name: shop, labels: { team: sales } } }
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: shop-disk }
spec:
  storageClassName: shop
  capacity: { storage: 1Gi }
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  hostPath: { path: /srv/shop }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data-db-0, namespace: shop }
spec: { storageClassName: shop, accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
---
{ apiVersion: v1, kind: ServiceAccount, metadata: { name: robot, namespace: shop } }
---
{ apiVersion: v1, kind: Secret, metadata: { name: password, namespace: shop }, stringData: { password: sesame } }
---
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
metadata: { name: token, namespace: shop, annotations: { kubernetes.io/service-account.name: robot } }
---
apiVersion: v1
kind: Service
metadata: { name: web, namespace: shop }
spec: { type: NodePort, selector: { app: web }, ports: [{ port: 80, targetPort: http }] }
---
apiVersion: v1
kind: Service
metadata: { name: db, namespace: shop }
spec: { clusterIP: None, selector: { app: db } }
---
apiVersion: v1
kind: Service
metadata: { name: cache, namespace: shop }
spec: { type: NodePort, selector: { app: cache }, ports: [{ port: 6379 }] }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: web, namespace: shop }
spec:
  replicas: 2
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web } }
    spec:
      containers:
        - name: web
          image: web:1
          env: [{ name: DEBUG, value: "no" }, { name: MODE, value: "0755" }]
          ports: [{ name: http, containerPort: 8080 }]
          resources: { limits: { cpu: 500m, memory: 64Mi } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db, namespace: shop }
spec:
  serviceName: db
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Delete }
  selector: { matchLabels: { app: db } }
  template:
    metadata: { labels: { app: db } }
    spec: { containers: [{ name: db, image: db:1, volumeMounts: [{ name: data, mountPath: /data }] }] }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { storageClassName: shop, accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
---
apiVersion: batch/v1
kind: Job
metadata: { name: import, namespace: shop }
spec: { template: { spec: { restartPolicy: Never, containers: [{ name: import, image: import:1 }] } } }
---
{ apiVersion: v1, kind: Namespace, metadata: { name: vault } }
---
{ apiVersion: v1, kind: Secret, metadata: { name: password, namespace: vault }, stringData: { password: swordfish } }
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: vault-disk }
spec:
  storageClassName: vault
  capacity: { storage: 1Gi }
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  hostPath: { path: /srv/vault }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: files, namespace: vault }
spec: { storageClassName: vault, accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
---
# It needs no Pod, and so finishes at once.
apiVersion: batch/v1
kind: Job
metadata: { name: migrate, namespace: vault }
spec:
  completions: 0
  template: { spec: { restartPolicy: Never, containers: [{ name: migrate, image: migrate:1 }] } }
