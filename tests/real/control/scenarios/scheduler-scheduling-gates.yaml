waits-for-the-last-gate:
- create Pod/p: {pod.schedulingGates: [{name: a}, {name: b}]}
- patch Pod/p: {pod.schedulingGates: [{name: b}]}
- keep Pod/p: {node: null, conditions.PodScheduled.reason: SchedulingGated}
- events Pod/p: []
- patch Pod/p: {pod.schedulingGates: null}
- expect Pod/p: {ready: true}

a-selector-added-while-gated-counts:
- nodes: {a: {cpu: 64}, b: {labels.disk: ssd}}
- create Pod/p: {cpu: 2, pod.schedulingGates: [{name: a}]}
- patch Pod/p: {pod.nodeSelector.disk: ssd}
- patch Pod/p: {pod.schedulingGates: null}
- expect Pod/p: {node: $ns-b}

a-gated-pod-takes-no-capacity:
- nodes: {a: {cpu: 1}}
- create Pod/gated: {cpu: 1, pod.schedulingGates: [{name: a}]}
- create Pod/p: {cpu: 1}
- expect Pod/p: {ready: true}
- patch Pod/gated: {pod.schedulingGates: null}
- expect Pod/gated: {refusal: "*1 Insufficient cpu*", conditions.PodScheduled.reason: Unschedulable}
