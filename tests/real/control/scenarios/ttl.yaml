a-small-cluster-caches-nothing:
- nodes: [a]
- expect Node/$ns-a: {annotations.node.alpha.kubernetes.io/ttl: "*"}

a-wrong-value-is-repaired:
- nodes: {a: {annotations.node.alpha.kubernetes.io/ttl: "999"}}
- expect Node/$ns-a: {annotations.node.alpha.kubernetes.io/ttl: "<=15"}
