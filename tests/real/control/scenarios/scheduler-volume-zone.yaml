.claim: &claim
- create PersistentVolumeClaim/c: {class: $ns}
- expect PersistentVolumeClaim/c: {phase: Bound}
- create Pod/p: {cpu: 2, claims: [c]}

the-zone-of-the-volume:
- nodes: {a: {cpu: 64, labels.topology.kubernetes.io/zone: one}}
- create PersistentVolume/$ns-v: {labels.topology.kubernetes.io/zone: two__three}
- *claim
- expect Pod/p: {refusal: "*1 node(s) had no available volume zone*"}
- nodes: {b: {labels.topology.kubernetes.io/zone: three}}
- expect Pod/p: {node: $ns-b}

a-beta-label-matches-the-stable-one:
- nodes: {a: {cpu: 64, labels.topology.kubernetes.io/region: east}, b: {labels.topology.kubernetes.io/region: west}}
- create PersistentVolume/$ns-v: {labels.failure-domain.beta.kubernetes.io/region: west}
- *claim
- expect Pod/p: {node: $ns-b}

a-node-without-any-zone-passes-but-not-one-with-only-a-region:
- nodes: {a: {cpu: 64, labels.topology.kubernetes.io/region: east}, b: {}}
- create PersistentVolume/$ns-v: {labels.topology.kubernetes.io/zone: one}
- *claim
- expect Pod/p: {node: $ns-b}
