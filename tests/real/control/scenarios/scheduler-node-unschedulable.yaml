a-cordoned-node-gets-no-pod-until-it-is-uncordoned:
- nodes: {a: {spec.unschedulable: true}}
- create Pod/p
- expect Pod/p: {refusal: "*node(s) were unschedulable*"}
- patch Node/$ns-a: {spec.unschedulable: null}
- expect Pod/p: {node: $ns-a}

a-toleration-passes-the-cordon:
- nodes: {a: {spec.unschedulable: true}}
- create Pod/p: {pod.tolerations: [{key: node.kubernetes.io/unschedulable, operator: Exists, effect: NoSchedule}]}
- create Pod/other-effect: {pod.tolerations: [{key: node.kubernetes.io/unschedulable, operator: Exists, effect: NoExecute}]}
- expect Pod: [{name: p, node: $ns-a}, {refusal: "*were unschedulable*"}]

no-nodes:
  alone: true
  steps:
  - create Pod/p
  - expect Pod/p: {refusal: no nodes available to schedule pods, conditions.PodScheduled.reason: Unschedulable}
  - nodes: [a]
  - expect Pod/p: {node: $ns-a}
