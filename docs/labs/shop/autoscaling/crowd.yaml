# The load for the lab's task. Find its target with kubectl top before you read on.
apiVersion: apps/v1
kind: Deployment
metadata: {name: crowd}
spec:
  selector:
    matchLabels: {app: crowd}
  template:
    metadata:
      labels: {app: crowd}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: crowd
        image: busybox:1.35
        command: [sh, -c, 'while true; do wget -q -T 5 -O - http://recipes; usleep 300000; done']
