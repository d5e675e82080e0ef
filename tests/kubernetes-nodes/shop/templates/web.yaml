# A web server that serves its volume, its Secret, the ConfigMap "settings" and its environment.
apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  selector:
    matchLabels: { app: web }
  template:
    metadata:
      labels: { app: web }
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: "{{ .Values.image }}"
          command: [sh, -c, "env | grep ^ONLY_ >/www/variables; exec httpd -f -h /www"]
          env:
            - { name: "ONLY_{{ .Values.version }}", value: "yes" }
          volumeMounts:
            - { name: data, mountPath: /www/data }
            - { name: secret, mountPath: /www/secret }
            - { name: settings, mountPath: /www/settings }
      volumes:
        - { name: data, persistentVolumeClaim: { claimName: data } }
        - { name: secret, secret: { secretName: web } }
        - { name: settings, configMap: { name: settings } }
---
apiVersion: v1
kind: Service
metadata: { name: web }
spec:
  selector: { app: web }
  ports: [{ port: 80 }]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data }
spec:
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: 1Gi } }
