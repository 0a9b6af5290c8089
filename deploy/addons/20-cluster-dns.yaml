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
# An invalid Corefile is reported as an event on its ConfigMap.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: system:clusterdns
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [coredns]
    verbs: [get]
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: system:clusterdns
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: system:clusterdns
subjects:
  - kind: ServiceAccount
    name: clusterdns
    namespace: kube-system
---
# The name and the plugins match kubeadm's. The EnsureExists mode preserves a user's edits.
apiVersion: v1
kind: ConfigMap
metadata:
  name: coredns
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: EnsureExists
  annotations:
    hardway.dev/cluster-domain: ${CLUSTER_DOMAIN}
data:
  Corefile: |
    .:53 {
        errors
        health {
           lameduck 5s
        }
        ready
        kubernetes ${CLUSTER_DOMAIN} in-addr.arpa ip6.arpa {
           pods insecure
           fallthrough in-addr.arpa ip6.arpa
           ttl 30
        }
        prometheus :9153
        forward . /etc/resolv.conf {
           max_concurrent 1000
        }
        cache 30 {
           disable success ${CLUSTER_DOMAIN}
           disable denial ${CLUSTER_DOMAIN}
        }
        loop
        reload 10s
        loadbalance
    }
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
  annotations:  # as with kubeadm, for the Prometheus job that scrapes annotated Services
    prometheus.io/port: "9153"
    prometheus.io/scrape: "true"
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
      annotations:
        hardway.dev/wait-at-cluster-stop: "false"  # no client is left that would need its `lameduck` time
    spec:
      serviceAccountName: clusterdns
      dnsPolicy: Default
      priorityClassName: system-cluster-critical
      tolerations:
        - {key: CriticalAddonsOnly, operator: Exists}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {matchLabels: {k8s-app: kube-dns}}
      volumes:
        - {name: config-volume, configMap: {name: coredns}}
        # This volume outlives the pod. With an emptyDir, `kubectl drain` would also need an extra flag.
        - {name: last-good, hostPath: {path: /var/lib/kubelet/clusterdns, type: DirectoryOrCreate}}
      containers:
        - name: clusterdns
          image: ${DNS_IMAGE}
          imagePullPolicy: IfNotPresent
          command: [/usr/lib/hardway/bin/python3, -m, clusterdns.coredns]
          args:
            - -conf=/etc/coredns/Corefile
            - -last-good=/var/lib/coredns/Corefile
            - -exit-on-loop=false
            - -configmap=kube-system/coredns
            - -default-domain=${CLUSTER_DOMAIN}
          volumeMounts:
            - {name: config-volume, mountPath: /etc/coredns, readOnly: true}
            - {name: last-good, mountPath: /var/lib/coredns}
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
