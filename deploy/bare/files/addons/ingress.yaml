---
# This pod creates the proxy's Deployment from the PodTemplate while an Ingress or a Gateway exists.
apiVersion: v1
kind: ServiceAccount
metadata: {name: ingress-starter, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "hardway:ingress-starter"}
rules:
  - {apiGroups: [""], resources: [podtemplates], verbs: [list, watch]}
  - {apiGroups: [""], resources: [events], verbs: [create, patch, update]}
  - {apiGroups: [apps], resources: [deployments], verbs: [list, watch]}
  - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingressclasses, ingresses], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingressclasses], resourceNames: [hardway], verbs: [patch]}
  - {apiGroups: [gateway.networking.k8s.io], resources: [gateways], verbs: [list, watch]}
  - {apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses], verbs: [list, watch, create]}
  - {apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses/status], verbs: [update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "hardway:ingress-starter"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "hardway:ingress-starter"}
subjects: [{kind: ServiceAccount, name: ingress-starter, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: ingress-starter, namespace: kube-system}
rules:
  - {apiGroups: [apps], resources: [deployments], resourceNames: [ingress], verbs: [create, patch, delete]}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: ingress-starter, namespace: kube-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: ingress-starter}
subjects: [{kind: ServiceAccount, name: ingress-starter, namespace: kube-system}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: ingress-starter, namespace: kube-system}
spec:
  selector:
    matchLabels: {k8s-app: ingress-starter}
  template:
    metadata:
      labels: {k8s-app: ingress-starter}
    spec:
      serviceAccountName: ingress-starter
      containers:
        - name: starter
          image: hardway.internal/addons:1
          command: [kube-addon-manager, --addon-path=, --leader-elect=false]
          resources: {requests: {cpu: 10m, memory: 48Mi}}
