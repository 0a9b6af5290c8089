.classes: &classes
- create PriorityClass/$ns-1: {value: 1}
- create PriorityClass/$ns-2: {value: 2}
- create PriorityClass/$ns-9: {value: 9}
.one: &one
- *classes
- nodes: {a: {cpu: 2}}
.two: &two
- *classes
- nodes: {a: {cpu: 2}, b: {cpu: 2}}
.high: &high
- expect Pod ready=false: 0
- create Pod/high: {cpu: 2, priority: $ns-9}

the-victim-is-marked-and-the-node-is-nominated:
- *one
- create Pod/low: {cpu: 2, node: $ns-a, labels.slow: "1"}
- *high
- expect Pod/high: {status.nominatedNodeName: $ns-a, node: null}
- expect Pod/low:
    terminating: true
    conditions.DisruptionTarget: {status: "True", reason: PreemptionByScheduler, message: "default-scheduler: preempting to accommodate a higher priority pod"}
- events Pod/low: ["Normal Preempted: Preempted by pod $(Pod/high uid) on node $ns-a"]
- delete Pod/low: {gracePeriodSeconds: 0}
- expect Pod/high: {node: $ns-a}

an-equal-priority-is-no-victim:
- *one
- create Pod/same: {cpu: 2, node: $ns-a, priority: $ns-9}
- *high
- keep Pod/high: {refusal: "*No preemption victims found for incoming pod*"}

the-policy-never:
- *one
- create PriorityClass/$ns-polite: {value: 9, preemptionPolicy: Never}
- create Pod/low: {cpu: 2, node: $ns-a}
- create Pod/p: {cpu: 2, priority: $ns-polite}
- expect Pod/p: {refusal: "*preemption: not eligible due to preemptionPolicy=Never."}
- keep Pod/low: {terminating: false}

only-as-many-victims-as-needed:
- *classes
- nodes: {a: {cpu: 4}}
- create Pod/p0: {cpu: 1, node: $ns-a}
- create Pod/p1: {cpu: 1, node: $ns-a, priority: $ns-1}
- create Pod/p2: {cpu: 2, node: $ns-a, priority: $ns-2}
- create Pod/idle: {node: $ns-a}
- *high
- keep Pod ready=true: [p2, idle, high]

a-small-low-pod-is-spared-if-the-large-one-must-go:
- *classes
- nodes: {a: {cpu: 3}}
- create Pod/small: {cpu: 1, node: $ns-a}
- create Pod/large: {cpu: 2, node: $ns-a, priority: $ns-2}
- *high
- keep Pod ready=true: [small, high]

the-lower-victim-is-chosen-even-if-there-are-more:
- *two
- create Pod/a1: {cpu: 1, node: $ns-a, priority: $ns-1}
- create Pod/a2: {cpu: 1, node: $ns-a, priority: $ns-1}
- create Pod/b: {cpu: 2, node: $ns-b, priority: $ns-2}
- *high
- expect Pod: [b, {name: high, node: $ns-a}]

fewer-victims-are-better:
- *two
- create Pod/a1: {cpu: 1, node: $ns-a}
- create Pod/a2: {cpu: 1, node: $ns-a}
- create Pod/b: {cpu: 2, node: $ns-b}
- *high
- expect Pod: [a1, a2, {name: high, node: $ns-b}]

the-younger-victim-goes:
- *two
- create Pod/old: {cpu: 2, node: $ns-a, image: pending}
- create Pod/young: {cpu: 2, node: $ns-b}
- report Pod/old: {state: ok, ago: 600}
- *high
- expect Pod: [old, {name: high, node: $ns-b}]

a-budget-steers-the-choice:
- *two
- create Pod/db: {cpu: 2, node: $ns-a, labels.app: db}
- create Pod/other: {cpu: 2, node: $ns-b, priority: $ns-2}
- create PodDisruptionBudget/db: {spec.minAvailable: 1}
- expect PodDisruptionBudget/db: {status.currentHealthy: 1}
- *high
- expect Pod: [db, {name: high, node: $ns-b}]

a-budget-gives-way-if-there-is-no-other-node:
- *one
- create Pod/db: {cpu: 2, node: $ns-a, labels.app: db}
- create PodDisruptionBudget/db: {spec.minAvailable: 1}
- expect PodDisruptionBudget/db: {status.currentHealthy: 1}
- *high
- expect Pod: [{name: high, node: $ns-a}]

nobody-goes-if-it-would-not-be-enough:
- *one
- create Pod/low: {cpu: 1, node: $ns-a}
- create Pod/same: {cpu: 1, node: $ns-a, priority: $ns-9}
- *high
- expect Pod/high: {refusal: "*preemption: 0/* nodes are available: *1 Insufficient cpu*"}
- keep Pod terminating=false: 3

for-a-port-and-for-anti-affinity:
- *one
- create Pod/port: &port {node: $ns-a, pod.containers.0.ports: [{containerPort: 80, hostPort: 80}]}
- create Pod/db: {node: $ns-a, labels.app: db}
- create Pod/bystander: {node: $ns-a}
- create Pod/high:
    priority: $ns-9
    pod.containers.0.ports: [{containerPort: 80, hostPort: 80}]
    forbiddenPods: [&db {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: db}}}]
- expect Pod ready=true: [bystander, high]

a-pod-does-not-preempt-its-partner:
- *one
- create Pod/db: {cpu: 1, node: $ns-a, labels.app: db}
- create Pod/filler: {cpu: 1, node: $ns-a}
- create Pod/high: {cpu: 1, priority: $ns-9, requiredPods: [*db]}
- expect Pod/high: {refusal: "*preemption: *1 node(s) didn't match pod affinity rules*"}

the-nominated-node-is-kept-from-lower-pods:
- *one
- create Pod/fast: {cpu: 1, node: $ns-a}
- create Pod/slow: {cpu: 1, node: $ns-a, labels.slow: "1"}
- *high
- expect Pod: [{name: slow, terminating: true}, {status.nominatedNodeName: $ns-a}]
- create Pod/sneaky: {cpu: 1}
- keep Pod/sneaky: {refusal: "*Insufficient cpu*"}
- delete Pod/high
- expect Pod/sneaky: {node: $ns-a}

a-higher-pod-takes-over-the-nomination:
  differs: The real scheduler of 1.37 leaves other nominations in place if all victims are terminating already.
  steps:
  - *one
  - create Pod/low: {cpu: 2, node: $ns-a, labels.slow: "1"}
  - create Pod/middle: {cpu: 2, priority: $ns-2}
  - expect Pod/middle: {status.nominatedNodeName: $ns-a}
  - create Pod/high: {cpu: 2, priority: $ns-9}
  - expect Pod/high: {status.nominatedNodeName: $ns-a}
  - {expect Pod/middle: {status.nominatedNodeName: null}, side: ours}
  - delete Pod/low: {gracePeriodSeconds: 0}
  - expect Pod node=*: [high]

a-new-node-is-better-than-waiting:
- *one
- create Pod/low: {cpu: 2, node: $ns-a, labels.slow: "1"}
- *high
- expect Pod/low: {terminating: true}
- nodes: [b]
- expect Pod/high: {node: $ns-b}

moves-on-from-a-node-that-was-tainted:
- *two
- create Pod/low: {cpu: 2, node: $ns-a, labels.slow: "1"}
- create Pod/middle: {cpu: 2, node: $ns-b, priority: $ns-2}
- *high
- expect Pod/low: {terminating: true}
- keep Pod/middle: {terminating: false}
- patch Node/$ns-a: {spec.taints: [{key: broken, effect: NoSchedule}]}
- keep Pod/low: 1
- nodes: {small: {cpu: 2, pods: 0}}  # so that the pod is tried again
- expect Pod/high: {node: $ns-b}

the-nomination-survives-a-restart:
- *one
- create Pod/fast: {cpu: 1, node: $ns-a}
- create Pod/slow: {cpu: 1, node: $ns-a, labels.slow: "1"}
- *high
- expect Pod: [{name: slow, terminating: true}, {status.nominatedNodeName: $ns-a}]
- stop: scheduler
- create Pod/sneaky: {cpu: 1}
- start: scheduler
- expect Pod/high: {refusal: "*not eligible due to a terminating pod on the nominated node."}
- keep Pod/sneaky: {refusal: "*Insufficient cpu*"}

tries-again-when-a-victim-could-not-be-deleted:
- *one
- create Pod/low: {cpu: 2, node: $ns-a}
- deny pods: DELETE
- *high
- keep Pod/low: {terminating: false, conditions.DisruptionTarget.status: "True"}
- delete ValidatingAdmissionPolicyBinding/$ns
- expect Pod/high: {node: $ns-a}
