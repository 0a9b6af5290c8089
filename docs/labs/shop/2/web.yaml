apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  minReadySeconds: 1    # so the pods of two releases differ in their ages, by which the labs sort them
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: web
        image: busybox:1.35
        command:
        - sh
        - -c
        - |
          echo "${GREETING:-Welcome} from $HOSTNAME" > /var/www/index.html
          exec httpd -f -p ${PORT:-8080} -h /var/www
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports:
  - {port: 80, targetPort: 8080}
