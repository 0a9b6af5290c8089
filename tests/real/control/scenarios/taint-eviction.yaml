.node: &node
- nodes: [a]
.taint: &taint
- expect Pod: {ready: true}
- patch Node/$ns-a: {spec.taints: [{key: k, effect: NoExecute}]}

an-intolerant-pod-is-marked-and-deleted:
- *node
- create Pod/p: {labels.slow: "1"}
- create Pod/tolerant: {pod.tolerations: [{key: k}]}
- *taint
- expect Pod/p:
    terminating: true
    phase: Running
    conditions.DisruptionTarget: {reason: DeletionByTaintManager, message: "Taint manager: deleting due to NoExecute taint"}
- events Pod/p: ["Normal TaintManagerEviction: Marking for deletion Pod $ns/p", ...]
- keep Pod/tolerant: {terminating: false}

toleration-seconds:
- *node
- create Pod/p: {pod.tolerations: [{key: k, effect: NoExecute, tolerationSeconds: 6}]}
- create Pod/negative: {pod.tolerations: [{key: k, effect: NoExecute, tolerationSeconds: -1}]}
- *taint
- {expect Pod: 0, after: 4}

a-removed-taint-cancels-the-eviction:
- *node
- create Pod/p: {pod.tolerations: [{key: k, effect: NoExecute, tolerationSeconds: 300}]}
- *taint
- keep Pod/p: {terminating: false}
- patch Node/$ns-a: {spec.taints: null}
- events Pod/p: ["Normal TaintManagerEviction: Cancelling deletion of Pod $ns/p", ...]

the-first-matching-toleration-counts:
- *node
- create Pod/stays: {pod.tolerations: [{key: k}, &brief {key: k, effect: NoExecute, tolerationSeconds: 1}]}
- create Pod/goes: {pod.tolerations: [*brief, {key: k}]}
- *taint
- keep Pod: [stays]

a-second-taint-needs-its-own-toleration:
- *node
- create Pod/p: {pod.tolerations: [{key: k}]}
- *taint
- keep Pod/p: 1
- patch Node/$ns-a: {spec.taints: [{key: k, effect: NoExecute}, {key: other, effect: NoExecute}]}
- expect Pod: 0

a-new-pod-gets-its-whole-time-under-an-old-taint:
- nodes: {a: {spec.taints: [{key: k, effect: NoExecute, timeAdded: $(now-900)}]}}
- create Pod/p: {pod.tolerations: [{key: k, effect: NoExecute, tolerationSeconds: 300}]}
- keep Pod/p: {ready: true, terminating: false}

a-pod-that-is-put-on-a-tainted-node-is-deleted:
- nodes: {a: {spec.taints: [{key: k, effect: NoExecute}]}}
- create Pod/p: {node: $ns-a}
- expect Pod: 0

a-budget-does-not-protect-and-a-finished-pod-goes-too:
- *node
- create Pod/p: {labels.app: db}
- create Pod/done
- create PodDisruptionBudget/db: {spec.minAvailable: 1}
- expect Pod ready=true: 2
- report Pod/done: exit-0
- patch Node/$ns-a: {spec.taints: [{key: k, effect: NoExecute}]}
- expect Pod: 0

the-pods-of-a-lost-node-are-replaced:
- nodes: {a: {labels.topology.kubernetes.io/zone: $ns}}
- create ReplicaSet/web: {pod.tolerations: [{key: node.kubernetes.io/unreachable, effect: NoExecute, tolerationSeconds: 1}]}
- expect Pod: {ready: true}
- nodes: [b]
- report Node/$ns-a: Unknown
- expect Pod: [{node: $ns-a, terminating: true}, {node: $ns-b, ready: true}]
