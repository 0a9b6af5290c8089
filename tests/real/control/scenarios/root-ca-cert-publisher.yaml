the-config-map-comes-back:
- expect ConfigMap/kube-root-ca.crt: {data.ca.crt: "-----BEGIN CERTIFICATE*", annotations.kubernetes.io/description: "Contains a CA bundle*"}
- set old: $(ConfigMap/kube-root-ca.crt uid)
- delete ConfigMap/kube-root-ca.crt
- expect ConfigMap/kube-root-ca.crt: {uid: "!$old"}

its-data-is-repaired-and-its-labels-stay:
- patch ConfigMap/kube-root-ca.crt: {data: {ca.crt: wrong, more: x}, labels.mine: x}
- expect ConfigMap/kube-root-ca.crt: {data: {ca.crt: "-----BEGIN*", more: null}, labels.mine: x}

a-description-of-the-user-stays:
- patch ConfigMap/kube-root-ca.crt: {annotations.kubernetes.io/description: mine}
- keep ConfigMap/kube-root-ca.crt: {annotations.kubernetes.io/description: mine}
