# A client that sends about three requests per second to the Service search.
apiVersion: apps/v1
kind: Deployment
metadata: {name: customers}
spec:
  selector:
    matchLabels: {app: customers}
  template:
    metadata:
      labels: {app: customers}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: customers
        image: busybox:1.35
        command: [sh, -c, 'while true; do wget -q -T 5 -O - http://search; usleep 300000; done']
