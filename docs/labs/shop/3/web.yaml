apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  template:
    spec:
      volumes:
      - name: settings
        configMap: {name: settings}
      - name: reports
        emptyDir: {}
      - name: passwords
        secret: {secretName: passwords}
      containers:
      - name: web
        env:
        - name: GREETING
          valueFrom:
            configMapKeyRef: {name: settings, key: greeting}
        volumeMounts:
        - {name: settings, mountPath: /var/www/info}
        - {name: reports, mountPath: /var/www/staff}
        - {name: passwords, mountPath: /etc/httpd.conf, subPath: httpd.conf}
      - name: clerk
        image: busybox:1.35
        command:
        - sh
        - -c
        - |
          mkdir -p /var/www/staff
          while true; do
            echo "All is well at $(date +%T)" | tee /var/www/staff/report
            sleep 10
          done
        volumeMounts:
        - {name: reports, mountPath: /var/www/staff}
