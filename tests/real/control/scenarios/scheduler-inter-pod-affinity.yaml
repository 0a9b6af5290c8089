.three: &three
- nodes: {a: {labels.zone: one}, b: {labels.zone: one, cpu: 8}, c: {labels.zone: two, cpu: 64}}
.node: &node {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: db}}}
.zone: &zone {<<: *node, topologyKey: zone}
.other: &other
- create Namespace/$ns-other
- expect ServiceAccount/default: 2
- create Pod/db: {labels.app: db, namespace: $ns-other, node: $ns-a}

the-same-node-or-the-same-zone:
- *three
- create Pod/db: {labels.app: db, node: $ns-a, cpu: 2}
- create Pod/node: {requiredPods: [*node]}
- create Pod/zone: {cpu: 1, requiredPods: [*zone]}
- expect Pod: [db, {name: node, node: $ns-a}, {name: zone, node: $ns-b}]

waits-for-its-partner:
- *three
- create Pod/p: {requiredPods: [*node]}
- expect Pod/p: {refusal: "*3 node(s) didn't match pod affinity rules*"}
- create Pod/db: {labels.app: db}
- expect Pod/db: {ready: true}
- expect Pod/p: {node: $(Pod/db node)}

a-label-can-make-the-partner:
- *three
- create Pod/other: {node: $ns-a}
- create Pod/p: {requiredPods: [*node]}
- expect Pod/p: {refusal: "*pod affinity rules*"}
- patch Pod/other: {labels.app: db}
- expect Pod/p: {node: $ns-a}

the-first-of-a-group-needs-no-partner:
- *three
- create ReplicaSet/db: {spec.replicas: 3, requiredPods: [*node]}
- expect Pod ready=true: 3
- expect Pod: {node: $(Pod node)}

one-pod-must-match-all-terms:
- *three
- create Pod/db: {labels.app: db, node: $ns-a}
- create Pod/cache: {node: $ns-a, labels.tier: cache}
- create Pod/p: {requiredPods: [*node, {<<: *node, labelSelector: {matchLabels: {tier: cache}}}]}
- expect Pod/p: {refusal: "*pod affinity rules*"}

one-in-each-zone:
- *three
- create ReplicaSet/db: {spec.replicas: 3, forbiddenPods: [*zone]}
- expect Pod: [{node: $ns-c}, {ready: true}, {refusal: "*3 node(s) didn't match pod anti-affinity rules*"}]

anti-affinity-works-both-ways:
- nodes: [a]
- create Pod/loner: {node: $ns-a, forbiddenPods: [*node], labels.slow: "1"}
- create Pod/db: {labels.app: db}
- expect Pod/db: {refusal: "*1 node(s) didn't satisfy existing pods anti-affinity rules*"}
- delete Pod/loner
- keep Pod/db: {node: null}
- delete Pod/loner: {gracePeriodSeconds: 0}
- expect Pod/db: {node: $ns-a}

a-node-without-the-key-passes-anti-affinity-but-not-affinity:
- nodes: [a]
- create Pod/db: {labels.app: db, node: $ns-a}
- create Pod/away: {forbiddenPods: [*zone]}
- create Pod/near: {requiredPods: [*zone]}
- expect Pod: [db, {name: away, node: $ns-a}, {name: near, refusal: "*pod affinity rules*"}]

other-namespaces-count-only-if-named:
- *three
- *other
- create Pod/own: {requiredPods: [*node]}
- create Pod/named: {requiredPods: [{<<: *node, namespaces: [$ns-other]}]}
- create Pod/all: {requiredPods: [{<<: *node, namespaceSelector: {}}]}
- expect Pod: [db, {name: own, refusal: "*pod affinity rules*"}, {node: $ns-a}, {node: $ns-a}]

a-namespace-selector:
- *three
- *other
- patch Namespace/$ns-other: {labels.team: $ns}
- create Pod/right: {requiredPods: [{<<: *node, namespaceSelector: {matchLabels: {team: $ns}}}]}
- create Pod/wrong: {requiredPods: [{<<: *node, namespaceSelector: {matchLabels: {team: nobody}}}]}
- expect Pod: [db, {name: right, node: $ns-a}, {refusal: "*pod affinity rules*"}]

mismatch-label-keys-keep-tenants-apart:
- nodes: [a]
- create Pod/db: {labels.app: db, node: $ns-a, labels.tenant: one}
- create Pod/same: {labels.tenant: one, forbiddenPods: [&tenants {<<: *node, mismatchLabelKeys: [tenant]}]}
- create Pod/other: {labels.tenant: two, forbiddenPods: [*tenants]}
- expect Pod: [db, {name: same, ready: true}, {refusal: "*anti-affinity rules*"}]

no-selector-matches-no-pod-and-an-empty-one-all:
- nodes: [a]
- create Pod/db: {labels.app: db, node: $ns-a}
- create Pod/none: {forbiddenPods: [{topologyKey: kubernetes.io/hostname}]}
- create Pod/empty: {forbiddenPods: [{<<: *node, labelSelector: {}}]}
- expect Pod: [db, {name: none, ready: true}, {refusal: "*anti-affinity rules*"}]

preferences-pull-and-push:
- *three
- create Pod/db: {labels.app: db, node: $ns-a}
- create Pod/db2: {node: $ns-c, labels.app: db}
- create Pod/away: {labels.app: away, cpu: 1, avoidedPods: [{weight: 1, podAffinityTerm: *node}]}
- create Pod/near: {cpu: 1, preferredPods: [{weight: 1, podAffinityTerm: {<<: *node, labelSelector: {matchLabels: {app: away}}}}], pod.schedulingGates: [{name: g}]}
- expect Pod/away: {node: $ns-b}
- patch Pod/near: {pod.schedulingGates: null}
- expect Pod/near: {node: $ns-b}

the-affinity-of-a-placed-pod-draws-its-partner:
- *three
- create Pod/fan: {node: $ns-a, requiredPods: [*node]}
- create Pod/db: {labels.app: db, cpu: 1}
- expect Pod/db: {node: $ns-a}

a-finished-pod-is-no-partner:
- nodes: [a]
- create Pod/db: {labels.app: db, node: $ns-a, image: exit-0}
- expect Pod/db: {phase: Succeeded}
- create Pod/p: {requiredPods: [*node]}
- expect Pod/p: {refusal: "*pod affinity rules*"}
