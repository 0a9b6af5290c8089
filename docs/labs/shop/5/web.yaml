apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  template:
    spec:
      volumes:
      - name: script
        configMap: {name: web-script, defaultMode: 0555}
      containers:
      - name: web
        resources:
          requests: {cpu: 10m, memory: 32Mi}
          limits: {memory: 64Mi}
        volumeMounts:
        - {name: script, mountPath: /var/www/cgi-bin}
      - name: clerk
        resources:
          requests: {cpu: 10m, memory: 32Mi}
          limits: {memory: 64Mi}
