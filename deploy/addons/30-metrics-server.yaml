# The metrics.k8s.io API, which is served by the leader among the metrics-servers on the controller hosts. The
# Service has no selector, because the leader writes its EndpointSlice.
#
# The real metrics-server uses the same names, and a mixture of the two does not work. This policy therefore
# rejects its Deployment, its selector and its subjects, and explains the fix. Helm stops before it writes
# anything, and prints the `release-name` annotation.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: hardway-metrics-server
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - {operations: [CREATE], apiGroups: [apps], apiVersions: [v1], resources: [deployments], resourceNames: [metrics-server]}
      - {operations: [UPDATE], apiGroups: [""], apiVersions: [v1], resources: [services], resourceNames: [metrics-server]}
      - operations: [UPDATE]
        apiGroups: [rbac.authorization.k8s.io]
        apiVersions: [v1]
        resources: [clusterrolebindings, rolebindings]
        resourceNames: ["system:metrics-server", "metrics-server:system:auth-delegator", metrics-server-auth-reader]
  variables:
    - name: createsDeployment
      expression: >-
        oldObject == null && request.namespace == 'kube-system' &&
        !object.metadata.?labels[?'addonmanager.kubernetes.io/mode'].hasValue()
    - name: changesOurs
      expression: oldObject != null && oldObject.metadata.?annotations[?'meta.helm.sh/release-name'].orValue('').contains('Hardway')
    - name: addsSelector
      expression: dyn(object).?spec.?selector.hasValue() && !dyn(oldObject).?spec.?selector.hasValue()
    - name: bindsServiceAccount
      expression: dyn(object).?subjects.orValue([]).exists(subject, subject.kind == 'ServiceAccount')
  validations:
    - expression: "!(variables.createsDeployment || (variables.changesOurs && (variables.addsSelector || variables.bindsServiceAccount)))"
      reason: Forbidden
      message: "Hardway has its own metrics server. Run `${HARDWAY} addons remove 30-metrics-server`, and then install yours again."
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: hardway-metrics-server
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
spec:
  policyName: hardway-metrics-server
  validationActions: [Deny]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: system:metrics-server
  annotations:
    meta.helm.sh/release-name: "an add-on of Hardway: first run `${HARDWAY} addons remove 30-metrics-server`"
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
rules:
  - apiGroups: [""]
    resources: [nodes/metrics]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods, nodes]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: system:metrics-server
  annotations:
    meta.helm.sh/release-name: "an add-on of Hardway: first run `${HARDWAY} addons remove 30-metrics-server`"
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:metrics-server
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: User
    name: system:metrics-server
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: metrics-server:system:auth-delegator
  annotations:
    meta.helm.sh/release-name: "an add-on of Hardway: first run `${HARDWAY} addons remove 30-metrics-server`"
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:auth-delegator
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: User
    name: system:metrics-server
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: metrics-server-auth-reader
  namespace: kube-system
  annotations:
    meta.helm.sh/release-name: "an add-on of Hardway: first run `${HARDWAY} addons remove 30-metrics-server`"
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: extension-apiserver-authentication-reader
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: User
    name: system:metrics-server
---
# The Lease, the EndpointSlice with the address of its holder, and the Service that owns the slice.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: system:metrics-server-leader
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [metrics-server]
    verbs: [get, update]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [create]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    resourceNames: [metrics-server]
    verbs: [get, list, watch, patch]
  - apiGroups: [""]
    resources: [services]
    resourceNames: [metrics-server]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: system:metrics-server-leader
  namespace: kube-system
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: system:metrics-server-leader
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: User
    name: system:metrics-server
---
# Permissions to read metrics, for users with the roles view, edit and admin.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: system:aggregated-metrics-reader
  annotations:
    meta.helm.sh/release-name: "an add-on of Hardway: first run `${HARDWAY} addons remove 30-metrics-server`"
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [metrics.k8s.io]
    resources: [pods, nodes]
    verbs: [get, list, watch]
---
apiVersion: v1
kind: Service
metadata:
  name: metrics-server
  namespace: kube-system
  annotations:
    meta.helm.sh/release-name: "an add-on of Hardway: first run `${HARDWAY} addons remove 30-metrics-server`"
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
    k8s-app: metrics-server
spec:
  ports:
    - {name: https, port: 443, targetPort: ${METRICS_PORT}, protocol: TCP}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1beta1.metrics.k8s.io
  annotations:
    meta.helm.sh/release-name: "an add-on of Hardway: first run `${HARDWAY} addons remove 30-metrics-server`"
  labels:
    addonmanager.kubernetes.io/mode: Reconcile
    k8s-app: metrics-server
spec:
  service: {name: metrics-server, namespace: kube-system, port: 443}
  group: metrics.k8s.io
  version: v1beta1
  caBundle: ${CLUSTER_CA}
  groupPriorityMinimum: 100
  versionPriority: 100
