# The web UI for viewing and editing the cluster's objects (webui). The pod serves the page's files, and has
# no credentials or permissions. The page calls the API itself, as the user who opened it through the API
# server's service proxy.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: webui
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
automountServiceAccountToken: false
---
apiVersion: v1
kind: Service
metadata:
  name: webui
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
    k8s-app: webui
    kubernetes.io/cluster-service: "true"
spec:
  selector:
    k8s-app: webui
  ports:
    - {name: http, port: 80, targetPort: http, protocol: TCP}
---
# The page sends the texts and objects that the pod is to read here, so that they are encrypted on the way.
apiVersion: v1
kind: Service
metadata:
  name: webui-tls
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
    k8s-app: webui
spec:
  clusterIP: None
  selector:
    k8s-app: webui
  ports:
    - {name: https, port: 443, targetPort: https, protocol: TCP}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: webui
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
    k8s-app: webui
spec:
  replicas: 1
  selector:
    matchLabels:
      k8s-app: webui
  template:
    metadata:
      labels:
        k8s-app: webui
      annotations:
        hardway.dev/wait-at-cluster-stop: "false"  # it has nothing to save
    spec:
      serviceAccountName: webui
      automountServiceAccountToken: false
      containers:
        - name: webui
          image: ${DNS_IMAGE}
          imagePullPolicy: IfNotPresent
          command: [/usr/lib/hardway/bin/python3, -m, hardway.webui]
          args:
            - --bind-address=0.0.0.0
            - --port=8080
            - --secure-port=8443
            - --libraries=/usr/lib/hardway/browser
            - "--advice-for=${ADVICE_FOR}"
          ports:
            - {name: http, containerPort: 8080, protocol: TCP}
            - {name: https, containerPort: 8443, protocol: TCP}
          resources:
            requests: {cpu: 5m, memory: 32Mi}
            limits: {memory: 128Mi}
          readinessProbe:
            httpGet: {path: /, port: http}
