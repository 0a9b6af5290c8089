# The user's workloads. Each writes its file only if the file is missing, so a lost file gets another content.
apiVersion: v1
kind: Pod
metadata: {name: notebook, labels: {app: notebook}}
spec:
  nodeName: worker-0
  terminationGracePeriodSeconds: 1
  containers:
  - name: notebook
    image: busybox:1.35
    command: [sh, -c, "[ -e /work/notes ] || cat /proc/sys/kernel/random/uuid > /work/notes; exec sleep 99999"]
    volumeMounts: [{name: work, mountPath: /work}]
  - name: counter
    image: busybox:1.35
    command: [sh, -c, "touch /work/connections; exec nc -ll -p 8080 -e sh -c 'echo -n x >> /work/connections'"]
    ports: [{containerPort: 8080}]
    volumeMounts: [{name: work, mountPath: /work}]
  volumes: [{name: work, emptyDir: {}}]
---
apiVersion: v1
kind: Service
metadata: {name: counter}
spec: {type: NodePort, selector: {app: notebook}, ports: [{port: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: admin}
spec:
  rules:
  - http:
      paths:
      - {path: /admin/reset-db, pathType: Exact, backend: {service: {name: counter, port: {number: 8080}}}}
---
# A shell with job control exits if it sees its child stop. It writes to a volume, so a backup pauses it.
apiVersion: v1
kind: Pod
metadata: {name: shell}
spec:
  nodeSelector: {kubernetes.io/hostname: worker-0}
  terminationGracePeriodSeconds: 1
  containers:
  - &shell
    name: one
    image: hardway.internal/toolbox
    imagePullPolicy: IfNotPresent
    command: [bash, -c, "set -m; sleep 99999 & fg %1"]
    volumeMounts: [{name: data, mountPath: /data}]
  - {<<: *shell, name: two}
  - {<<: *shell, name: three}
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
---
# Its health depends on the database, which is on the other worker.
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  nodeName: worker-1
  terminationGracePeriodSeconds: 1
  containers:
  - name: web
    image: busybox:1.35
    command: [httpd, -f, -p, "8080"]
    startupProbe: {httpGet: &database {host: 10.32.0.13, port: 8080, path: /rows}, periodSeconds: 1, failureThreshold: 600}
    livenessProbe: {httpGet: *database, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 3}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: suspended}
spec:
  schedule: "* * * * *"
  suspend: true
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: call, image: "busybox:1.35", command: [nc, -w, "1", counter, "8080"]}]
