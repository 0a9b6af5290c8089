---
apiVersion: v1
kind: ServiceAccount
metadata: {name: metrics-server, namespace: kube-system}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: metrics-server, namespace: kube-system}
spec:
  selector:
    matchLabels: {k8s-app: metrics-server}
  template:
    metadata:
      labels: {k8s-app: metrics-server}
    spec:
      serviceAccountName: metrics-server
      priorityClassName: system-cluster-critical
      containers:
        - name: metrics-server
          image: hardway.internal/addons:1
          command:
            - metrics-server
            - --secure-port=4443
            - --metric-resolution=15s
            - --kubelet-preferred-address-types=InternalIP
            - --kubelet-insecure-tls  # with kubeadm, a kubelet signs its own serving certificate
          resources: {requests: {cpu: 10m, memory: 64Mi}}
          readinessProbe:
            httpGet: {scheme: HTTPS, path: /readyz, port: 4443}
            periodSeconds: 5
            timeoutSeconds: 5
