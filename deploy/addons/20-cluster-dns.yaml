apiVersion: v1
kind: ServiceAccount
metadata:
  name: clusterdns
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: system:clusterdns
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
rules:
  - apiGroups: [""]
    resources: [services, namespaces, pods, endpoints]
    verbs: [list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: system:clusterdns
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:clusterdns
subjects:
  - kind: ServiceAccount
    name: clusterdns
    namespace: kube-system
---
apiVersion: v1
kind: Service
metadata:
  name: kube-dns
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
    k8s-app: kube-dns
    kubernetes.io/cluster-service: "true"
spec:
  clusterIP: ${CLUSTER_DNS}
  selector:
    k8s-app: kube-dns
  ports:
    - {name: dns, port: 53, targetPort: 53, protocol: UDP}
    - {name: dns-tcp, port: 53, targetPort: 53, protocol: TCP}
    - {name: metrics, port: 9153, targetPort: 9153, protocol: TCP}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: clusterdns
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
    k8s-app: kube-dns
spec:
  replicas: 2
  selector:
    matchLabels:
      k8s-app: kube-dns
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 1
  template:
    metadata:
      labels:
        k8s-app: kube-dns
    spec:
      serviceAccountName: clusterdns
      dnsPolicy: Default
      priorityClassName: system-cluster-critical
      containers:
        - name: clusterdns
          image: ${DNS_IMAGE}
          imagePullPolicy: IfNotPresent
          args:
            - --domain=${CLUSTER_DOMAIN}
            - --listen=0.0.0.0:53
            - --metrics-listen=0.0.0.0:9153
            - --health-listen=0.0.0.0:8080
            - --ready-listen=0.0.0.0:8181
          ports:
            - {name: dns, containerPort: 53, protocol: UDP}
            - {name: dns-tcp, containerPort: 53, protocol: TCP}
            - {name: metrics, containerPort: 9153, protocol: TCP}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 170Mi}
          readinessProbe:
            httpGet: {path: /ready, port: 8181, scheme: HTTP}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 3
          livenessProbe:
            httpGet: {path: /health, port: 8080, scheme: HTTP}
            initialDelaySeconds: 300  # on a busy machine, it may start slowly
            periodSeconds: 10
            failureThreshold: 5
