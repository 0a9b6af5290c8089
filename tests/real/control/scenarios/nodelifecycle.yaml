.zone: &zone {labels.topology.kubernetes.io/zone: $ns}
.one: &one
- nodes: {a: *zone}
- events Node/$ns-a: ["Normal RegisteredNode: Node $ns-a event: Registered Node $ns-a in Controller"]
.not-ready: &not-ready [node.kubernetes.io/not-ready:NoExecute, node.kubernetes.io/not-ready:NoSchedule]
.unreachable: &unreachable [node.kubernetes.io/unreachable:NoExecute, node.kubernetes.io/unreachable:NoSchedule]
.impatient: &impatient [--node-monitor-grace-period=8s, --node-startup-grace-period=8s]

the-taints-follow-the-readiness:
- *one
- report Node/$ns-a: "False"
- expect Node/$ns-a: {taints: *not-ready}
- report Node/$ns-a: Unknown
- expect Node/$ns-a: {taints: *unreachable}
- report Node/$ns-a: "True"
- expect Node/$ns-a: {taints: []}

pressure-and-cordon:
- nodes: {a: {spec.taints: [{key: mine, effect: NoSchedule}]}}
- patch Node/$ns-a: {spec.unschedulable: true}
- status Node/$ns-a:
    conditions:
    - {type: Ready, status: "True"}
    - {type: MemoryPressure, status: "True"}
    - {type: DiskPressure, status: Unknown}
    - {type: PIDPressure, status: "True"}
    - {type: NetworkUnavailable, status: "True"}
- expect Node/$ns-a: {taints: ["mine:*", "*/memory-pressure:NoSchedule", "*/network-unavailable:*", "*/pid-pressure:*", "*/unschedulable:*"]}
- status Node/$ns-a: {conditions: [{type: Ready, status: "True"}]}
- patch Node/$ns-a: {spec.unschedulable: null}
- expect Node/$ns-a: {taints: ["mine:NoSchedule"]}

a-taint-that-no-condition-explains-is-removed:
- *one
- patch Node/$ns-a: {spec.taints: [{key: node.kubernetes.io/disk-pressure, effect: NoSchedule}, {key: node.kubernetes.io/disk-pressure, effect: NoExecute}]}
- expect Node/$ns-a: {taints: ["*/disk-pressure:NoExecute"]}

a-kubelet-that-reports-not-ready-still-speaks-for-its-pods:
- *one
- create Pod/p
- expect Pod/p: {ready: true}
- report Node/$ns-a: "False"
- expect Node/$ns-a: {taints: *not-ready}
- keep Pod/p: {ready: true}

a-node-that-has-not-reported-yet-evicts-nothing:
- create Node/$ns-a: *zone
- {keep Node/$ns-a: {taints: [], conditions: null}, for: 4}

the-beta-labels-follow-the-stable-ones:
- nodes: {a: {labels.kubernetes.io/os: linux, labels.kubernetes.io/arch: arm64, labels.beta.kubernetes.io/arch: amd64}}
- expect Node/$ns-a: {labels.beta.kubernetes.io/os: linux, labels.beta.kubernetes.io/arch: arm64}

a-deleted-node-gets-an-event:
- *one
- delete Node/$ns-a
- events Node/$ns-a: ["Normal RemovingNode: Node $ns-a event: Removing Node $ns-a from Controller", ...]

nothing-is-evicted-from-a-small-zone-that-is-mostly-down:
- nodes: {a: *zone}
- create Node/$ns-b: *zone
- create Node/$ns-c: *zone
# The real manager queues a node for its taint before it judges the zone, so the zone must be mostly down before d comes.
- create Node/$ns-e: *zone
- events Node/$ns-e: ["Normal RegisteredNode: Node $ns-e event: Registered Node $ns-e in Controller"]
- create Node/$ns-d: &down {<<: *zone, conditions: [{type: Ready, status: "False"}]}
- report Node/$ns-e: "True"
- {keep Node/$ns-d: {taints: ["*/not-ready:NoSchedule"]}, for: 4}
- report Node/$ns-b: "True"
- expect Node/$ns-d: {taints: *not-ready}

excluded-nodes-do-not-count-for-their-zone:
- nodes: {a: *zone}
- create Node/$ns-b: &excluded {<<: *zone, labels.node.kubernetes.io/exclude-disruption: ""}
- create Node/$ns-c: *excluded
- create Node/$ns-d: *down
- expect Node/$ns-d: {taints: *not-ready}

nothing-is-evicted-while-all-nodes-are-down:
  alone: true
  # The real manager queues b for its taint just before it sees that all are down. At a high rate, the taint can come first.
  manager: [--node-eviction-rate=0.1]
  steps:
  - nodes: [a, b]
  - report Node/$ns-a: Unknown
  - expect Node/$ns-a: {taints: *unreachable}
  - report Node/$ns-b: Unknown
  - keep Node/$ns-a: {taints: ["*/unreachable:NoSchedule"]}
  - {keep Node: {taints: ["*/unreachable:NoSchedule"]}, for: 12}
  - report Node/$ns-a: "True"
  - expect Node/$ns-b: {taints: *unreachable}

silent-nodes-become-unknown-and-a-lease-keeps-one-alive:
  alone: true
  manager: *impatient
  steps:
  - nodes: [silent, alive]
  - create Node/$ns-never
  - create Pod/p: {node: $ns-silent}
  - create Lease/$ns-alive: {namespace: kube-node-lease, spec.renewTime: $(now.micro)}
  - &renew
    - {keep Node/$ns-alive: {ready: true}, for: 2}
    - patch Lease/$ns-alive: {spec.renewTime: $(now.micro)}
  - [*renew, *renew, *renew, *renew, *renew]
  - expect Node/$ns-silent:
      conditions.Ready: {status: Unknown, reason: NodeStatusUnknown, message: Kubelet stopped posting node status.}
      conditions.DiskPressure: {status: Unknown, reason: NodeStatusNeverUpdated, message: Kubelet never posted node status.}
  - expect Node/$ns-never: {conditions.Ready.reason: NodeStatusNeverUpdated}
  - events Node/$ns-silent: ["Normal NodeNotReady: Node $ns-silent status is now: NodeNotReady", ...]
  - expect Pod/p: {ready: false, phase: Running, terminating: false}
  - events Pod/p: ["Warning NodeNotReady: Node is not ready"]
