# A pod network for a kubeadm cluster: VXLAN between the nodes. It needs `kubeadm init --pod-network-cidr`.
apiVersion: v1
kind: ServiceAccount
metadata: {name: pod-network, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "hardway:pod-network"}
rules:
  - {apiGroups: [""], resources: [nodes, pods, namespaces], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "hardway:pod-network"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "hardway:pod-network"}
subjects:
  - {kind: ServiceAccount, name: pod-network, namespace: kube-system}
  # Our kube-proxy enforces NetworkPolicies.
  - {kind: ServiceAccount, name: kube-proxy, namespace: kube-system}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: pod-network, namespace: kube-system}
data:
  10-pod-network.conflist: |
    {
      "cniVersion": "0.4.0",
      "name": "pod-network",
      "plugins": [
        {
          "type": "bridge",
          "bridge": "cni0",
          "mtu": 1450,
          "isDefaultGateway": true,
          "forceAddress": true,
          "hairpinMode": true,
          "ipam": {"type": "host-local", "dataDir": "/run/cni/leases", "ranges": [[{"subnet": "$POD_CIDR"}]]}
        },
        {"type": "portmap", "capabilities": {"portMappings": true}}
      ]
    }
  # Only the nodes have routes to pods, so traffic that leaves the pod network is masqueraded as its node.
  masquerade.nft: |
    table ip pod-network
    delete table ip pod-network
    table ip pod-network {
      chain leaving {
        type nat hook postrouting priority srcnat + 1
        iifname "cni0" oifname != { "cni0", "vxlan0" } masquerade
      }
    }
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: pod-network, namespace: kube-system}
spec:
  selector:
    matchLabels: {k8s-app: pod-network}
  template:
    metadata:
      labels: {k8s-app: pod-network}
    spec:
      serviceAccountName: pod-network
      hostNetwork: true
      priorityClassName: system-node-critical
      tolerations: [{operator: Exists}]
      initContainers:
        - name: masquerade
          image: hardway.internal/overlay:1
          command: [nft, -f, /config/masquerade.nft]
          securityContext: {capabilities: {add: [NET_ADMIN]}}
          volumeMounts: [{name: config, mountPath: /config}]
      containers:
        - name: overlay
          image: hardway.internal/overlay:1
          command: [overlay, --node-ip=$(NODE_IP), --cni-template=/config/10-pod-network.conflist]
          env: [{name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}]
          resources: {requests: {cpu: 50m}}
          securityContext: {capabilities: {add: [NET_ADMIN]}}
          volumeMounts: [{name: config, mountPath: /config}, {name: cni, mountPath: /etc/cni/net.d}]
      volumes:
        - {name: config, configMap: {name: pod-network}}
        - {name: cni, hostPath: {path: /etc/cni/net.d, type: DirectoryOrCreate}}
