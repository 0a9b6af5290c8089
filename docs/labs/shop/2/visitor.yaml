# A pod that does nothing. The labs call the shop from it.
apiVersion: apps/v1
kind: Deployment
metadata: {name: visitor}
spec:
  selector:
    matchLabels: {app: visitor}
  template:
    metadata:
      labels: {app: visitor}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: visitor
        image: busybox:1.35
        command: [sleep, "999999"]
