# Ingress and the Gateway API (controllers/ingress). Nothing runs at first: the add-on manager creates a
# Deployment from the PodTemplate while an Ingress or a Gateway exists. It also makes the IngressClass the
# default, unless there already is one.
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: hardway
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
spec:
  controller: hardway.dev/ingress
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: hardway-ingress
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: system:hardway-ingress
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
rules:
  - apiGroups: [""]
    resources: [namespaces, pods, secrets, services]
    verbs: [list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    verbs: [list, watch]
  - apiGroups: [networking.k8s.io]
    resources: [ingressclasses, ingresses]
    verbs: [list, watch]
  - apiGroups: [networking.k8s.io]
    resources: [ingresses/status]
    verbs: [update]
  - apiGroups: [gateway.networking.k8s.io]
    resources: [backendtlspolicies, gatewayclasses, gateways, grpcroutes, httproutes, referencegrants]
    verbs: [list, watch]
  - apiGroups: [gateway.networking.k8s.io]
    resources: [gateways/status, grpcroutes/status, httproutes/status]
    verbs: [update]
  - apiGroups: [traefik.io]
    resources: [middlewares]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: system:hardway-ingress
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:hardway-ingress
subjects:
  - kind: ServiceAccount
    name: hardway-ingress
    namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: hardway-ingress
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
rules:
  - apiGroups: [""]
    resources: [services]
    verbs: [create, patch, delete]
  - apiGroups: [apps]
    resources: [deployments]
    resourceNames: [ingress]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: hardway-ingress
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: hardway-ingress
subjects:
  - kind: ServiceAccount
    name: hardway-ingress
    namespace: kube-system
---
apiVersion: v1
kind: PodTemplate
metadata:
  name: ingress
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
template:
  metadata:
    labels:
      k8s-app: ingress
      app.kubernetes.io/managed-by: hardway-ingress
  spec:
    serviceAccountName: hardway-ingress
    priorityClassName: system-cluster-critical
    terminationGracePeriodSeconds: 10
    containers:
      - name: haproxy
        image: hardway.internal/haproxy:1
        imagePullPolicy: IfNotPresent
        command:
          - sh
          - -c
          - |
            until [ -e /run/ingress/haproxy.cfg ]; do sleep 0.1; done
            exec haproxy -W -db -S /run/ingress/master.sock -f /run/ingress/haproxy.cfg
        ports: ${INGRESS_PORTS}  # on several machines, ports 80 and 443 of its node
        resources:
          requests: {cpu: 10m, memory: 32Mi}
        readinessProbe:
          httpGet: {path: /ready, port: 8404}
          periodSeconds: 1
          timeoutSeconds: 5
          failureThreshold: 10
        lifecycle:
          preStop:
            sleep: {seconds: 2}  # wait until traffic is no longer routed to this pod
        volumeMounts:
          - {name: shared, mountPath: /run/ingress}
      - name: controller
        image: ${DNS_IMAGE}
        imagePullPolicy: IfNotPresent
        command: [/usr/lib/hardway/bin/python3, -m, controllers.ingress]
        resources:
          requests: {cpu: 10m, memory: 48Mi}
        volumeMounts:
          - {name: shared, mountPath: /run/ingress}
    volumes:
      - name: shared
        emptyDir: {medium: Memory}  # holds the certificates' private keys
