# The StorageClasses and their provisioner. The volumes are directories on the nodes (controllers/localpath).
#
# Rancher's local-path-provisioner also has a class named `local-path`. The API server rejects that class
# before any policy sees it, so this policy matches Rancher's ConfigMap and explains the fix there. Helm stops
# before it writes anything, and prints the `release-name` annotation.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: hardway-local-path
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - {operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: [configmaps], resourceNames: [local-path-config]}
  validations:
    - expression: "false"
      message: "Hardway has its own StorageClass local-path. To replace it, run `${HARDWAY} addons remove 30-local-path`,
        and then install yours again. Existing volumes keep their data."
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: hardway-local-path
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
spec:
  policyName: hardway-local-path
  validationActions: [Warn]
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: local-path
  annotations:
    storageclass.kubernetes.io/is-default-class: "${LOCAL_PATH_IS_DEFAULT}"
    meta.helm.sh/release-name: "an add-on of Hardway: first run `${HARDWAY} addons remove 30-local-path`"
  labels:
    addonmanager.kubernetes.io/mode: EnsureExists
provisioner: hardway.dev/local-path
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowVolumeExpansion: true
---
# The same volumes, for claims that were written for kind or minikube.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: standard
  annotations:
    storageclass.kubernetes.io/is-default-class: "${STANDARD_IS_DEFAULT}"
  labels:
    addonmanager.kubernetes.io/mode: EnsureExists
provisioner: hardway.dev/local-path
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowVolumeExpansion: true
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: local-path-provisioner
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: system:local-path-provisioner
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
rules:
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get, list, watch, create, update, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, update]
  - apiGroups: [""]
    resources: [persistentvolumeclaims/status]
    verbs: [update]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: system:local-path-provisioner
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:local-path-provisioner
subjects:
  - kind: ServiceAccount
    name: local-path-provisioner
    namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: local-path-provisioner
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, create, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: local-path-provisioner
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: local-path-provisioner
subjects:
  - kind: ServiceAccount
    name: local-path-provisioner
    namespace: kube-system
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: local-path-provisioner
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
    app: local-path-provisioner
spec:
  replicas: 1
  selector:
    matchLabels:
      app: local-path-provisioner
  strategy:
    type: Recreate
  template:
    metadata:
      labels:
        app: local-path-provisioner
      annotations:
        hardway.dev/wait-at-cluster-stop: "false"  # it has nothing to save
    spec:
      serviceAccountName: local-path-provisioner
      priorityClassName: system-cluster-critical
      containers:
        - name: local-path-provisioner
          image: ${DNS_IMAGE}
          imagePullPolicy: IfNotPresent
          command: [/usr/lib/hardway/bin/python3, -m, controllers.localpath]
          args:
            - --directory=/var/lib/local-path
            - --shared-directory=${HAS_SHARED_DIRECTORY}
            - --namespace=kube-system
            - --helper-image=hardway.internal/busybox:1
          resources:
            requests: {cpu: 10m, memory: 48Mi}
            limits: {memory: 170Mi}
