.two: &two
- nodes: {a: {labels.disk: ssd, labels.size: "5"}, b: {labels.size: "10"}}

each-operator:
- *two
- create Pod/a-in: {requiredNodes: [{matchExpressions: [{key: disk, operator: In, values: [nvme, ssd]}]}]}
- create Pod/a-exists: {requiredNodes: [{matchExpressions: [{key: disk, operator: Exists}]}]}
- create Pod/a-less: {requiredNodes: [{matchExpressions: [{key: size, operator: Lt, values: ["10"]}]}]}
- create Pod/b-not-in: {requiredNodes: [{matchExpressions: [{key: disk, operator: NotIn, values: [ssd]}]}]}
- create Pod/b-absent: {requiredNodes: [{matchExpressions: [{key: disk, operator: DoesNotExist}]}]}
- create Pod/b-greater: {requiredNodes: [{matchExpressions: [{key: size, operator: Gt, values: ["5"]}]}]}
- expect Pod/a-*: {count: 3, node: $ns-a}
- expect Pod/b-*: {count: 3, node: $ns-b}

terms-that-match-nothing:
- *two
- create Pod/empty: {requiredNodes: [{}]}
- create Pod/no-number: {requiredNodes: [{matchExpressions: [{key: disk, operator: Gt, values: ["1"]}]}]}
- create Pod/both: {requiredNodes: [{matchExpressions: [{key: disk, operator: Exists}, {key: size, operator: Gt, values: ["5"]}]}]}
- create Pod/selector-too: {pod.nodeSelector.disk: ssd, requiredNodes: [{matchExpressions: [{key: size, operator: In, values: ["10"]}]}]}
- expect Pod: {count: 4, refusal: "*didn't match Pod's node affinity/selector*"}

one-term-is-enough:
- *two
- create Pod/p: {requiredNodes: [{}, {matchExpressions: [{key: size, operator: In, values: ["10"]}]}]}
- expect Pod/p: {node: $ns-b}

a-new-label-wakes-the-pod-and-losing-it-changes-nothing:
- nodes: [a]
- create Pod/p: {pod.nodeSelector.disk: ssd}
- expect Pod/p: {refusal: "*node affinity/selector*"}
- patch Node/$ns-a: {labels.disk: ssd}
- expect Pod/p: {ready: true}
- patch Node/$ns-a: {labels.disk: null}
- keep Pod/p: {terminating: false}

weights-of-preferences-add-up:
- *two
- create Pod/p:
    preferredNodes:
    - {weight: 60, preference: {matchExpressions: [{key: disk, operator: Exists}]}}
    - {weight: 50, preference: {matchExpressions: [{key: size, operator: Gt, values: ["7"]}]}}
    - {weight: 50, preference: {matchFields: [{key: metadata.name, operator: In, values: [$ns-b]}]}}
- expect Pod/p: {node: $ns-b}

a-named-node-is-the-only-one-that-is-checked:
- *two
- create Pod/p: {cpu: 5, requiredNodes: [{matchFields: [{key: metadata.name, operator: In, values: [$ns-a]}]}]}
- expect Pod/p: {refusal: "0/* nodes are available: *1 Insufficient cpu*"}
- expect Pod/p: {refusal: "*node(s) didn't satisfy plugin(s) [NodeAffinity]*"}

two-names-in-one-term-conflict:
- *two
- create Pod/p:
    requiredNodes: [{matchFields: [{key: metadata.name, operator: In, values: [$ns-a]}, {key: metadata.name, operator: In, values: [$ns-b]}]}]
- expect Pod/p: {refusal: "0/* nodes are available: pod affinity terms conflict. *"}

a-name-can-be-excluded:
- *two
- create Pod/p: {requiredNodes: [{matchFields: [{key: metadata.name, operator: NotIn, values: [$ns-a]}]}]}
- expect Pod/p: {node: $ns-b}
