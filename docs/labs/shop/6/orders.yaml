apiVersion: apps/v1
kind: StatefulSet
metadata: {name: orders}
spec:
  replicas: 1
  serviceName: orders-pods
  selector:
    matchLabels: {app: orders}
  template:
    metadata:
      labels: {app: orders}
    spec:
      terminationGracePeriodSeconds: 1
      volumes:
      - name: script
        configMap: {name: orders-script, defaultMode: 0555}
      containers:
      - name: orders
        image: busybox:1.35
        command: [httpd, -f, -p, "8080", -h, /var/www]
        volumeMounts:
        - {name: script, mountPath: /var/www/cgi-bin}
        - {name: data, mountPath: /data}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 10Mi}
---
apiVersion: v1
kind: Service
metadata: {name: orders-pods}
spec:
  clusterIP: None
  selector: {app: orders}
---
apiVersion: v1
kind: Service
metadata: {name: orders}
spec:
  selector: {app: orders}
  ports:
  - {port: 80, targetPort: 8080}
