.tainted: &tainted
- nodes: {a: {spec.taints: [{key: team, value: red, effect: NoSchedule}]}}

operators-values-and-effects:
- *tainted
- create Pod/yes-equal: {pod.tolerations: [{key: team, value: red}]}
- create Pod/yes-exists: {pod.tolerations: [{key: team, operator: Exists, effect: NoSchedule}]}
- create Pod/yes-all: {pod.tolerations: [{operator: Exists}]}
- create Pod/no-value: {pod.tolerations: [{key: team, value: blue}]}
- create Pod/no-empty: {pod.tolerations: [{key: team}]}
- create Pod/no-effect: {pod.tolerations: [{key: team, value: red, effect: NoExecute}]}
- expect Pod/yes-*: {count: 3, node: $ns-a}
- expect Pod/no-*: {count: 3, refusal: "*node(s) had untolerated taint(s)*"}

every-taint-needs-a-toleration:
- nodes: {a: {spec.taints: [{key: one, effect: NoSchedule}, {key: two, effect: NoExecute}]}}
- create Pod/p: {pod.tolerations: [{key: one}]}
- expect Pod/p: {refusal: "*untolerated taint(s)*"}
- patch Node/$ns-a: {spec.taints: [{key: one, effect: NoSchedule}]}
- expect Pod/p: {node: $ns-a}

a-toleration-added-later-wakes-the-pod:
- *tainted
- create Pod/p: {pod.tolerations: [{operator: Exists, effect: NoExecute}]}
- expect Pod/p: {refusal: "*untolerated*"}
- patch Pod/p: {pod.tolerations: [{operator: Exists, effect: NoExecute}, {key: team, value: red}]}
- expect Pod/p: {node: $ns-a}

prefer-no-schedule-counts-untolerated-taints:
- nodes:
    a: {spec.taints: [{key: one, effect: PreferNoSchedule}, {key: two, effect: PreferNoSchedule}]}
    b: {spec.taints: [{key: three, effect: PreferNoSchedule}]}
- create Pod/plain
- create Pod/tolerant: {pod.tolerations: [{key: one}, {key: two, effect: PreferNoSchedule}]}
- create Pod/wrong-effect: {pod.tolerations: [{key: one, effect: NoSchedule}, {key: two, effect: NoSchedule}]}
- expect Pod: [{name: plain, node: $ns-b}, {name: tolerant, node: $ns-a}, {node: $ns-b}]

each-node-counts-for-its-first-refusal:
  alone: true
  steps:
  - nodes:
      a: {spec.taints: [{key: one, effect: NoSchedule}], cpu: 1}
      b: {spec.taints: [{key: two, effect: NoSchedule}]}
      c: {spec.unschedulable: true}
      d: {cpu: 1, memory: 1Gi}
      e: {cpu: 2}
  - create Pod/there: {cpu: 1, node: $ns-e}
  - create Pod/p: {cpu: 2, memory: 2Gi}
  - expect Pod/p:
      refusal: "0/5 nodes are available: 1 Insufficient memory, 1 node(s) were unschedulable, 2 Insufficient cpu,
        2 node(s) had untolerated taint(s). *preemption: 0/5 nodes are available: 1 No preemption victims found
        for incoming pod, 4 Preemption is not helpful for scheduling."
