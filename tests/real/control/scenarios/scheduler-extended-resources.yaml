# The class $ns provides the resource $ns.example/gpu. The node `a` has four of its devices, and `b` has none.
.nodes: &nodes
- nodes: [a, b]
- create ResourceSlice/$ns:
    spec: {driver: $ns.example, nodeName: $ns-a, pool: {name: a, generation: 1, resourceSliceCount: 1}, devices: [{name: d0}, {name: d1}, {name: d2}, {name: d3}]}
.class: &class
- create DeviceClass/$ns:
    spec: {extendedResourceName: $ns.example/gpu, selectors: [{cel: {expression: "device.driver == '$ns.example'"}}]}
.one: &one {limits: {$ns.example/gpu: 1}}
.three: &three {limits: {$ns.example/gpu: 3}}
.implicit: &implicit {limits: {deviceclass.resource.kubernetes.io/$ns: 1}}

a-pod-gets-a-claim-which-ends-with-it:
  since: 36
  steps:
  - *nodes
  - create Pod/p: {pod.containers.0.resources: *three, pod.restartPolicy: Never}
  - expect Pod/p: {refusal: "*2 Insufficient $ns.example/gpu*"}
  - *class
  - expect Pod/p: {node: $ns-a}
  - expect ResourceClaim/p-extended-resources-*:
      owner: Pod/p
      annotations.resource.kubernetes.io/extended-resource-claim: "true"
      finalizers: [resource.kubernetes.io/delete-protection]
      allocated: container-0-request-0=d0 container-0-request-0=d1 container-0-request-0=d2
      status.reservedFor: [{name: p}]
  - expect Pod/p:
      status.extendedResourceClaimStatus:
        resourceClaimName: $(ResourceClaim/p-* name)
        requestMappings: [{containerName: c, resourceName: $ns.example/gpu, requestName: container-0-request-0}]
  - create Pod/q: {pod.containers.0.resources: *three}
  - expect Pod/q: {refusal: "*2 cannot allocate all claims*"}
  - report Pod/p: exit-0
  - expect ResourceClaim/p-*: null
  - expect Pod/q: {node: $ns-a}

every-class-provides-a-resource-of-its-name:
  since: 36
  steps:
  - *nodes
  - *class
  - create ResourceClaim/own: {requests: [{name: r, exactly: {deviceClassName: $ns}}]}
  - create Pod/p: {pod.containers.0.resources: *implicit, devices: [own]}
  - expect Pod/p: {node: $ns-a}
  - expect ResourceClaim: [{allocated: r=d0}, {allocated: container-0-request-0=d1}]

a-device-plugin-needs-no-claim:
  since: 36
  steps:
  - *nodes
  - *class
  - status Node/$ns-b: {status.allocatable.$ns.example/gpu: 5}
  - create Pod/p: {pod.containers.0.resources: {limits: {$ns.example/gpu: 5}}}
  - expect Pod/p: {node: $ns-b, status.extendedResourceClaimStatus: null}
  - create Pod/q: {pod.containers.0.resources: *one}
  - expect Pod/q: {node: $ns-a}
  - expect ResourceClaim: [{owner: Pod/q}]

init-containers-borrow-the-devices-of-later-containers:
  since: 36
  steps:
  - *nodes
  - *class
  - create Pod/p:
      pod.initContainers:
      - {name: first, image: ok, resources: *three}
      - {name: side, image: ok, resources: *one, restartPolicy: Always}
      - {name: last, image: ok, resources: *three}
      pod.containers.0.resources: {limits: {$ns.example/gpu: 1, cpu: 1m}}
  - expect ResourceClaim:
      requests:
      - {name: container-1-request-0, exactly: {count: 1}}
      - {name: container-2-request-0, exactly: {count: 2}}
      - {name: container-3-request-1, exactly: {count: 1}}
  - expect Pod/p:
      status.extendedResourceClaimStatus.requestMappings:
      - {containerName: side, requestName: container-1-request-0}
      - {containerName: c, requestName: container-3-request-1}
      - {containerName: first, requestName: container-1-request-0}
      - {containerName: first, requestName: container-3-request-1}
      - {containerName: first, requestName: container-2-request-0}
      - {containerName: last, requestName: container-3-request-1}
      - {containerName: last, requestName: container-2-request-0}

the-claim-of-a-failed-binding-is-replaced:
  since: 36
  steps:
  - *nodes
  - *class
  - deny pods/binding: CREATE
  - create Pod/p: {pod.containers.0.resources: *three}
  - expect Pod/p: {status.extendedResourceClaimStatus.resourceClaimName: p-*}
  - set first: $(Pod/p status.extendedResourceClaimStatus.resourceClaimName)
  - expect ResourceClaim/$first: null
  - delete ValidatingAdmissionPolicyBinding/$ns
  - expect Pod/p: {node: $ns-a}
  - keep ResourceClaim: [{name: $(Pod/p status.extendedResourceClaimStatus.resourceClaimName)}]

a-pod-preempts-for-cpu-and-then-gets-its-claim:
  since: 37
  steps:
  - *nodes
  - *class
  - create PriorityClass/$ns: {value: 5}
  - create Pod/victim: {cpu: 4, node: $ns-a}
  - expect Pod/victim: {ready: true}
  - create Pod/p: {priority: $ns, pod.containers.0.resources: {limits: {$ns.example/gpu: 1, cpu: 1}}}
  - events Pod/p:
    - "Warning FailedScheduling: * preemption: found a potential placement for pod on node $ns-a, preempting 1 victims"
    - ...
  - expect Pod: [{node: $ns-a, status.extendedResourceClaimStatus.resourceClaimName: p-*}]

a-taint-evicts-a-pod-with-a-generated-claim:
  differs: Kubernetes does so only from 1.37.2 on.
  since: 37
  steps:
  - *nodes
  - *class
  - create Pod/p: {pod.containers.0.resources: *one}
  - expect Pod/p: {ready: true}
  - create DeviceTaintRule/$ns: {spec: {deviceSelector: {driver: $ns.example}, taint: {key: hot, effect: NoExecute}}}
  - {expect Pod/p: null, side: ours}

a-quota-counts-each-device-once:
  since: 36
  steps:
  - *nodes
  - *class
  - create ResourceQuota/q: {spec.hard: {requests.$ns.example/gpu: 2, requests.deviceclass.resource.kubernetes.io/$ns: 9}}
  - expect ResourceQuota/q: {status.used.requests.$ns.example/gpu: "0"}
  - create ResourceClaim/own: {requests: [{name: r, exactly: {deviceClassName: $ns}}]}
  - create Pod/p: {pod.containers.0.resources: *one}
  - expect Pod/p: {node: $ns-a}
  - patch ResourceQuota/q: {spec.hard.pods: 9}
  - keep ResourceQuota/q:
      status.used: {pods: "1", requests.$ns.example/gpu: "2", requests.deviceclass.resource.kubernetes.io/$ns: "2"}
  - create ResourceClaim/more: {requests: [{name: r, exactly: {deviceClassName: $ns}}]}
    refused: "403 *exceeded quota*"

a-score-counts-the-devices-of-a-class:
  since: 36
  scheduler:
    profiles:
    - pluginConfig:
      - {name: NodeResourcesFit, args: {scoringStrategy: {type: MostAllocated, resources: [{name: scored.example/gpu}]}}}
  steps:
  - *nodes
  - create DeviceClass/$ns:
      spec: {extendedResourceName: scored.example/gpu, selectors: [{cel: {expression: "device.driver == '$ns.example'"}}]}
  - create ResourceSlice/$ns-b:
      spec: {driver: $ns.example, nodeName: $ns-b, pool: {name: b, generation: 1, resourceSliceCount: 1}, devices: [{name: d0}, {name: d1}]}
  - keep ResourceSlice/$ns-b: 1
  - create Pod/p: &scored {pod.containers.0.resources: {limits: {scored.example/gpu: 1}}}
  - create Pod/q: *scored
  - expect Pod: {node: $ns-b, count: 2}
