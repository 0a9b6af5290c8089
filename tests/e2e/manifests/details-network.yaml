# Servers and a client on workers of their own; tests/e2e/test_network_details.py. PYTHON is filled in.
apiVersion: v1
kind: Pod
metadata: {name: web-0, labels: {app: web}}
spec:
  nodeName: worker-0
  terminationGracePeriodSeconds: 0
  containers:
    - name: web
      image: busybox:1.35
      command: [sh, -c, "mkdir /w; hostname > /w/index.html; exec httpd -f -p 8080 -h /w"]
      ports: [{containerPort: 8080, hostPort: 21998}]
      readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1}
---
apiVersion: v1
kind: Pod
metadata: {name: web-1, labels: {app: web}}
spec:
  nodeName: worker-1
  terminationGracePeriodSeconds: 0
  containers:
    - name: web
      image: busybox:1.35
      command: [sh, -c, "mkdir /w; hostname > /w/index.html; exec httpd -f -p 8080 -h /w"]
      readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1}
---
apiVersion: v1
kind: Pod
metadata: {name: goer, labels: {app: goer}}
spec:
  nodeName: worker-0
  terminationGracePeriodSeconds: 300
  containers:
    - name: web
      image: busybox:1.35
      command: [sh, -c, "mkdir /w; hostname > /w/index.html; exec httpd -f -p 8080 -h /w"]
      readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1}
      lifecycle: {preStop: {exec: {command: [sleep, "300"]}}}
---
apiVersion: v1
kind: Pod
metadata: {name: both, labels: {app: both}}
spec:
  nodeName: worker-1
  terminationGracePeriodSeconds: 0
  containers: [{name: main, image: PYTHON, command: [python3, -c, "$(CODE)"], env: [{name: CODE, value: ECHO}]}]
---
apiVersion: v1
kind: Pod
metadata: {name: client, labels: {app: client}}
spec:
  nodeName: worker-2
  terminationGracePeriodSeconds: 0
  containers: [{name: main, image: PYTHON, command: [python3, -c, "import signal; signal.pause()"]}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{name: http, port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: goer}
spec: {selector: {app: goer}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: both}
spec:
  selector: {app: both}
  ports:
    - {name: stream, port: 7000, protocol: TCP}
    - {name: datagram, port: 7000, protocol: UDP}
---
apiVersion: v1
kind: Service
metadata: {name: hinted}
spec: {ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: large}
spec: {clusterIP: None, ports: [{name: http, port: 80}]}
