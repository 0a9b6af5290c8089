the-bundle-comes-back-and-is-the-only-one:
  since: 37
  steps:
  - set ca: $(ConfigMap/kube-root-ca.crt data.ca.crt)
  - set name: $(ClusterTrustBundle/kubernetes.io:* name)
  - set old: $(ClusterTrustBundle/$name uid)
  - delete ClusterTrustBundle/$name
  - expect ClusterTrustBundle/$name: {uid: "!$old", spec.trustBundle: $ca}
  - create ClusterTrustBundle/kubernetes.io:kube-apiserver-serving:$ns:
      spec: {signerName: kubernetes.io/kube-apiserver-serving, trustBundle: $ca}
  - expect ClusterTrustBundle/kubernetes.io:*: [$name]
