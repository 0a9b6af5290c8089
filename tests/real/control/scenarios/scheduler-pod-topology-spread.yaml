.zones: &zones
- nodes: {a: {labels.zone: one, cpu: 64}, b: {labels.zone: two}}
.hard: &hard {maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}}
.on-a: &on-a {labels.app: web, node: $ns-a}
.wants-a: &wants-a
  labels.app: web
  preferredNodes: [{weight: 100, preference: {matchExpressions: [{key: zone, operator: In, values: [one]}]}}]

the-skew-never-exceeds-the-limit:
- *zones
- create ReplicaSet/web: {spec.replicas: 6, cpu: 1, spread: [*hard]}
- expect Pod node=$ns-a: 3
- expect Pod node=$ns-b: 3

a-larger-skew:
- *zones
- create Pod/a1: *on-a
- create Pod/a2: {<<: *wants-a, spread: [{<<: *hard, maxSkew: 2}]}
- expect Pod/a2: {node: $ns-a}
- create Pod/b1: {<<: *wants-a, spread: [{<<: *hard, maxSkew: 2}]}
- expect Pod/b1: {node: $ns-b}

a-node-without-the-key-is-refused:
- nodes: [a]
- create Pod/p: {labels.app: web, spread: [*hard]}
- expect Pod/p: {refusal: "*1 node(s) didn't match pod topology spread constraints (missing required label)*"}
- patch Node/$ns-a: {labels.zone: one}
- expect Pod/p: {node: $ns-a}

too-few-domains:
- *zones
- create ReplicaSet/web: {spec.replicas: 3, spread: [{<<: *hard, minDomains: 3}]}
- expect Pod: [{node: $ns-a}, {node: $ns-b}, {refusal: "*2 node(s) didn't match pod topology spread constraints*"}]
- nodes: {c: {labels.zone: three}}
- expect Pod node=$ns-c: 1

a-tainted-domain-counts-unless-taints-are-honored:
- nodes: {a: {labels.zone: one}, b: {labels.zone: two, spec.taints: [{key: k, effect: NoSchedule}]}}
- create Pod/a1: *on-a
- create Pod/ignore: {labels.app: web, spread: [*hard]}
- create Pod/honor: {labels.app: web, spread: [{<<: *hard, nodeTaintsPolicy: Honor}]}
- expect Pod/ignore: {refusal: "*topology spread*"}
- expect Pod/honor: {node: $ns-a}

an-unselected-domain-counts-only-if-affinity-is-ignored:
- nodes: {a: {labels.own: one}, b: {labels.own: two}}
- create Pod/a1: *on-a
- create Pod/ignore: {labels.app: web, pod.nodeSelector.own: one, spread: [{<<: *hard, topologyKey: own, nodeAffinityPolicy: Ignore}]}
- create Pod/honor: {labels.app: web, pod.nodeSelector.own: one, spread: [{<<: *hard, topologyKey: own}]}
- expect Pod/ignore: {refusal: "*topology spread*"}
- expect Pod/honor: {node: $ns-a}

terminating-and-foreign-pods-do-not-count:
- *zones
- create Namespace/$ns-other
- expect ServiceAccount/default: 2
- create Pod/foreign: {<<: *on-a, namespace: $ns-other}
- create Pod/old: {<<: *on-a, labels.slow: "1"}
- delete Pod/old
- create Pod/p: {<<: *wants-a, spread: [*hard]}
- expect Pod/p: {node: $ns-a}

match-label-keys-separate-revisions:
- *zones
- create Pod/old: {<<: *on-a, labels.version: "1"}
- create Pod/p: {<<: *wants-a, labels.version: "2", spread: [{<<: *hard, matchLabelKeys: [version]}]}
- expect Pod/p: {node: $ns-a}

a-pod-that-its-selector-misses-adds-no-skew:
- *zones
- create Pod/a1: *on-a
- create Pod/p: {<<: *wants-a, labels.app: other, spread: [*hard]}
- expect Pod/p: {node: $ns-a}

an-empty-selector-counts-no-pod:
- *zones
- create Pod/a1: *on-a
- create Pod/a2: *on-a
- create Pod/p: {<<: *wants-a, spread: [{<<: *hard, labelSelector: {}}]}
- expect Pod/p: {node: $ns-a}

a-relabelled-pod-wakes-the-waiting-one:
- nodes: {a: {labels.zone: one}, b: {labels.zone: two, pods: 0}}
- create Pod/a1: *on-a
- create Pod/p: {labels.app: web, spread: [*hard]}
- expect Pod/p: {refusal: "*topology spread*"}
- patch Pod/a1: {labels.app: other}
- expect Pod/p: {node: $ns-a}

a-deleted-domain-wakes-the-waiting-pod:
- nodes: {a: {labels.zone: one}, b: {labels.zone: two, pods: 0}}
- create Pod/a1: *on-a
- create Pod/p: {labels.app: web, spread: [*hard]}
- expect Pod/p: {refusal: "*topology spread*"}
- delete Node/$ns-b
- expect Pod/p: {node: $ns-a}

schedule-anyway-prefers-the-emptier-domain-and-a-labelled-node:
- nodes: {a: {labels.zone: one, cpu: 64}, b: {labels.zone: two, pods: 1}, c: {cpu: 64}}
- create Pod/a1: *on-a
- create Pod/a2: *on-a
- create Pod/p: &soft {labels.app: web, spread: [{<<: *hard, whenUnsatisfiable: ScheduleAnyway}]}
- expect Pod/p: {node: $ns-b}
- create Pod/q: *soft
- expect Pod/q: {node: $ns-a}

the-pods-of-a-service-spread-by-default:
- nodes: {a: {cpu: 64, memory: 64Gi}, b: {}}
- create Service/web
- create Pod/a1: *on-a
- create Pod/a2: *on-a
- create Pod/lone: {cpu: 500m}
- expect Pod/lone: {node: $ns-a}
- create Pod/p: {labels.app: web, cpu: 500m}
- expect Pod/p: {node: $ns-b}
