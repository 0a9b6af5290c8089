# The signer `hardway.dev/service-account` (controllers/podsigner), which gives each pod a certificate for its
# service account. `hardway up` does not install it. Whoever may read Secrets or create pods in its namespace
# has its CA key, and can pose as any service account to the pods that trust it.
apiVersion: v1
kind: Namespace
metadata:
  name: pod-signer
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: pod-signer
  namespace: pod-signer
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: pod-signer
rules:
  - apiGroups: [certificates.k8s.io]
    resources: [signers]
    resourceNames: [hardway.dev/service-account]
    verbs: [sign, attest]
  - apiGroups: [certificates.k8s.io]
    resources: [podcertificaterequests]
    verbs: [list, watch]
  - apiGroups: [certificates.k8s.io]
    resources: [podcertificaterequests/status]
    verbs: [update]
  - apiGroups: [certificates.k8s.io]
    resources: [clustertrustbundles]
    verbs: [list, watch, create, update, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: pod-signer
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: pod-signer
subjects:
  - kind: ServiceAccount
    name: pod-signer
    namespace: pod-signer
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: pod-signer
  namespace: pod-signer
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: pod-signer
  namespace: pod-signer
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: pod-signer
subjects:
  - kind: ServiceAccount
    name: pod-signer
    namespace: pod-signer
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: pod-signer
  namespace: pod-signer
spec:
  selector:
    matchLabels:
      app: pod-signer
  strategy:
    type: Recreate  # after the Secret was deleted, an old and a new pod would publish different CAs
  template:
    metadata:
      labels:
        app: pod-signer
      annotations:
        hardway.dev/wait-at-cluster-stop: "false"  # it has nothing to save
    spec:
      serviceAccountName: pod-signer
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: pod-signer
          image: hardway.internal/clusterdns:latest
          imagePullPolicy: IfNotPresent
          command: [/usr/lib/hardway/bin/python3, -m, controllers.podsigner]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 10m, memory: 48Mi}
            limits: {memory: 170Mi}
