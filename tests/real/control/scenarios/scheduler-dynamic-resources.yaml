# The node `a` has four devices, and `b` has none. `allocated` shows a claim's results as `request=device`.
.slice: &slice {spec: {driver: $ns.example, nodeName: $ns-a, pool: {name: a, generation: 1, resourceSliceCount: 1}, devices: [{name: x}]}}
.class: &class
- create DeviceClass/$ns: {spec.selectors: [{cel: {expression: "device.driver == '$ns.example'"}}]}
.empty: &empty
- nodes: {a: {}, b: {labels.rack: $ns}}
- *class
.four: &four
- *empty
- create ResourceSlice/$ns-a:
    <<: *slice
    spec.devices:
    - {name: d0, attributes: {model: {string: small}, numa: {int: 0}, firmware: {version: 1.9.0}, first: {bool: true}}, capacity: {memory: {value: 8Gi}}}
    - {name: d1, attributes: {model: {string: small}, numa: {int: 1}, firmware: {version: 1.10.0}, bus.example/root: {string: r}}, capacity: {memory: {value: 16Gi}}}
    - {name: d2, attributes: {model: {string: large}, numa: {int: 1}, firmware: {version: 2.0.0-rc.1}}, capacity: {memory: {value: 40Gi}}}
    - {name: d3, attributes: {model: {string: large}, numa: {int: 2}, firmware: {version: 2.0.0}, bus.example/root: {string: r}}, capacity: {memory: {value: 80Gi}}}
.any: &any {deviceClassName: $ns}
.small: &small {<<: *any, selectors: [{cel: {expression: "device.attributes['$ns.example'].model == 'small'"}}]}
.large: &large {<<: *any, selectors: [{cel: {expression: "device.attributes['$ns.example'].model == 'large'"}}]}
.one: &one {requests: [{name: r, exactly: *any}]}
.numa: &numa [{matchAttribute: $ns.example/numa}]
.runs: &runs
- create Pod/p: {devices: [c]}
- expect Pod/p: {node: $ns-a}
.refused: &refused
- create Pod/p: {devices: [c]}
- expect Pod/p: {refusal: "* 2 cannot allocate all claims*. *preemption: *"}
.full: &full
- *four
- create ResourceClaim/held: {<<: *one, wants.count: 4}
- create Pod/holder: {devices: [held]}
- expect Pod/holder: {ready: true}
.template: &template
- create ResourceClaimTemplate/t: {spec.spec.devices: *one}
.generated: &generated {pod.resourceClaims: [{name: gpu, resourceClaimTemplateName: t}]}
.on-b: &on-b {pod.nodeSelector.rack: $ns}
.slice-of-b: &slice-of-b
- create ResourceSlice/$ns-b: {<<: *slice, spec.nodeName: $ns-b, spec.pool.name: b}

one-device:
- *four
- create ResourceClaim/c: *one
- *runs
- expect ResourceClaim/c:
    finalizers: [resource.kubernetes.io/delete-protection]
    allocation.devices.results: [{request: r, driver: $ns.example, pool: a, device: d0, adminAccess: null}]
    allocation.nodeSelector.nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [$ns-a]}]}]
    status.reservedFor: [{resource: pods, name: p, uid: $(Pod/p uid)}]

a-count:
- *four
- create ResourceClaim/c: {<<: *one, wants.count: 3}
- *runs
- expect ResourceClaim/c: {allocated: r=d0 r=d1 r=d2}

too-many:
- *four
- create ResourceClaim/c: {<<: *one, wants.count: 5}
- *refused

more-than-a-claim-holds:
  differs: From 1.37.1, the error names the request.
  steps:
  - *four
  - create ResourceClaim/c: {<<: *one, wants.count: 33}
  - create Pod/p: {devices: [c]}
  - side: ours
    expect Pod/p: {conditions.PodScheduled.reason: SchedulerError, refusal: 'running "DynamicResources" filter plugin: claim $ns/c, request *: number of requested devices 33 exceeds the claim limit of 32'}
  - side: real
    expect Pod/p: {conditions.PodScheduled.reason: SchedulerError, refusal: 'running "DynamicResources" filter plugin: claim $ns/c*: number of requested devices 33 exceeds the claim limit of 32'}

all:
- *four
- create ResourceClaim/c: {<<: *one, wants.allocationMode: All}
- *runs
- expect ResourceClaim/c: {allocated: r=d0 r=d1 r=d2 r=d3}

all-that-are-selected:
- *four
- create ResourceClaim/c: {<<: *one, wants: {<<: *large, allocationMode: All}}
- *runs
- expect ResourceClaim/c: {allocated: r=d2 r=d3}

all-needs-at-least-one:
- *four
- create ResourceClaim/c: {<<: *one, wants.selectors: [{cel: {expression: "false"}}], wants.allocationMode: All}
- *refused

all-against-a-constraint:
- *four
- create ResourceClaim/c: {<<: *one, wants.allocationMode: All, constraints: *numa}
- create Pod/p: {devices: [c]}
- expect Pod/p: {conditions.PodScheduled.reason: SchedulerError, refusal: 'running "DynamicResources" filter plugin: claim $ns/c, request r: cannot add device $ns.example/a/d1 because a claim constraint would not be satisfied'}

select-by-number:
- *four
- create ResourceClaim/c: {<<: *one, wants.selectors: [{cel: {expression: "device.attributes['$ns.example'].numa > 1"}}]}
- *runs
- expect ResourceClaim/c: {allocated: r=d3}

select-by-version:
- *four
- create ResourceClaim/c: {<<: *one, wants.selectors: [{cel: {expression: "device.attributes['$ns.example'].firmware.isGreaterThan(semver('1.9.5'))"}}]}
- *runs
- expect ResourceClaim/c: {allocated: r=d1}

select-by-capacity:
- *four
- create ResourceClaim/c: {<<: *one, wants.selectors: [{cel: {expression: "device.capacity['$ns.example'].memory.compareTo(quantity('40Gi')) >= 0"}}]}
- *runs
- expect ResourceClaim/c: {allocated: r=d2}

select-in-another-domain:
- *four
- create ResourceClaim/c: {<<: *one, wants.selectors: [{cel: {expression: "'root' in device.attributes['bus.example']"}}]}
- *runs
- expect ResourceClaim/c: {allocated: r=d1}

select-with-a-default:
- *four
- create ResourceClaim/c: {<<: *one, wants.selectors: [{cel: {expression: "!device.attributes['$ns.example'].?first.orValue(false)"}}]}
- *runs
- expect ResourceClaim/c: {allocated: r=d1}

select-with-bind:
- *four
- create ResourceClaim/c: {<<: *one, wants.selectors: [{cel: {expression: "cel.bind(own, device.attributes['$ns.example'], own.numa == 1 && own.model == 'large')"}}]}
- *runs
- expect ResourceClaim/c: {allocated: r=d2}

every-selector-must-hold:
- *four
- create ResourceClaim/c: {<<: *one, wants.selectors: [{cel: {expression: "device.attributes['$ns.example'].numa == 1"}}, {cel: {expression: "device.attributes['$ns.example'].model != 'small'"}}]}
- *runs
- expect ResourceClaim/c: {allocated: r=d2}

a-failing-selector-is-an-error:
- *four
- create ResourceClaim/c: {<<: *one, wants.selectors: [{cel: {expression: "device.attributes['$ns.example'].nope == 1"}}]}
- create Pod/p: {devices: [c]}
- expect Pod/p: {conditions.PodScheduled.reason: SchedulerError, refusal: 'running "DynamicResources" filter plugin: claim $ns/c: selector #0*: CEL runtime error: no such key: nope*'}

a-selector-fails-only-where-it-is-needed:
- *four
- create ResourceClaim/c: {<<: *one, wants.selectors: [{cel: {expression: "device.attributes['$ns.example'].first"}}]}
- *runs
- expect ResourceClaim/c: {allocated: r=d0}

an-earlier-request-makes-way:
- *four
- create ResourceClaim/c: {requests: [{name: r, exactly: *any}, {name: s, exactly: {<<: *small, count: 2}}]}
- *runs
- expect ResourceClaim/c: {allocated: r=d2 s=d0 s=d1}

devices-of-one-request-match:
- *four
- create ResourceClaim/c: {<<: *one, wants.count: 2, constraints: *numa}
- *runs
- expect ResourceClaim/c: {allocated: r=d1 r=d2}

devices-of-two-requests-match:
- *four
- create ResourceClaim/c: {requests: [{name: r, exactly: *small}, {name: s, exactly: *large}], constraints: *numa}
- *runs
- expect ResourceClaim/c: {allocated: r=d1 s=d2}

too-few-match:
- *four
- create ResourceClaim/c: {<<: *one, wants.count: 3, constraints: *numa}
- *refused

a-match-needs-the-attribute:
- *four
- create ResourceClaim/c: {<<: *one, wants.count: 2, constraints: [{matchAttribute: bus.example/root}]}
- *runs
- expect ResourceClaim/c: {allocated: r=d1 r=d3}

a-constraint-names-its-requests:
- *four
- create ResourceClaim/c: {requests: [{name: r, exactly: *large}, {name: s, exactly: {<<: *any, count: 2}}], constraints: [{matchAttribute: $ns.example/numa, requests: [s]}]}
- *runs
- expect ResourceClaim/c: {allocated: r=d3 s=d1 s=d2}

the-first-option:
- *four
- create ResourceClaim/c: {requests: [{name: r, firstAvailable: [{<<: *large, name: best}, {<<: *small, name: next}]}]}
- *runs
- expect ResourceClaim/c: {allocated: r/best=d2}

a-later-option:
- *four
- create ResourceClaim/c: {requests: [{name: r, firstAvailable: [{<<: *large, name: best, count: 3}, {<<: *small, name: next, count: 2}]}]}
- *runs
- expect ResourceClaim/c: {allocated: r/next=d0 r/next=d1}

a-constraint-on-one-option:
- *four
- create ResourceClaim/c: {requests: [{name: r, firstAvailable: [{<<: *large, name: best, count: 2}, {<<: *small, name: next, count: 2}]}], constraints: [{matchAttribute: $ns.example/numa, requests: [r/best]}]}
- *runs
- expect ResourceClaim/c: {allocated: r/next=d0 r/next=d1}

two-claims-are-searched-together:
- *four
- create ResourceClaim/c: *one
- create ResourceClaim/d: {<<: *one, wants: {<<: *small, count: 2}}
- create Pod/p: {devices: [c, d]}
- expect ResourceClaim: [{name: c, allocated: r=d2}, {name: d, allocated: r=d0 r=d1}]

a-claim-without-requests:
- create ResourceClaim/c: {spec: {}}
- create Pod/p: {devices: [c]}
- expect Pod/p: {node: shared}
- expect ResourceClaim/c: {allocation: {nodeSelector: null}, status.reservedFor: [{name: p}]}

settings-of-class-and-claim-reach-the-driver:
- nodes: [a]
- create DeviceClass/$ns: {spec: {selectors: [{cel: {expression: "device.driver == '$ns.example'"}}], config: [{opaque: {driver: $ns.example, parameters: {of: class}}}]}}
- create ResourceSlice/$ns: *slice
- create ResourceClaim/c:
    requests: [{name: r, firstAvailable: [{<<: *any, name: two, count: 2}, {<<: *any, name: one}]}]
    spec.devices.config:
    - {requests: [r/two], opaque: {driver: $ns.example, parameters: {of: two}}}
    - {requests: [r/one], opaque: {driver: $ns.example, parameters: {of: one}}}
- *runs
- expect ResourceClaim/c:
    allocation.devices.config: [{source: FromClass, opaque: {parameters: {of: class}}}, {source: FromClaim, opaque: {parameters: {of: one}}}]
- {since: 37, expect ResourceClaim/c: {allocation.devices.config: [{requests: null}, {requests: null}]}}

a-pod-without-its-claim-gets-no-node:
- *four
- create Pod/p: {devices: [c]}
- keep Pod/p: {node: null}
- create ResourceClaim/c: *one
- expect Pod/p: {node: $ns-a}

a-deleted-claim-is-not-used:
- *four
- create ResourceClaim/c: {<<: *one, finalizers: [example.com/hold]}
- delete ResourceClaim/c
- create Pod/p: {devices: [c]}
- keep Pod/p: {node: null}

the-template-comes-later:
- *four
- create Pod/p: *generated
- keep Pod/p: {node: null, refusal: null}
- *template
- expect Pod/p: {node: $ns-a}

the-class-comes-later:
- nodes: [a]
- create ResourceSlice/$ns: *slice
- create ResourceClaim/c: *one
- create Pod/p: {devices: [c]}
- expect Pod/p: {refusal: "*: request r: device class $ns does not exist. *preemption: *"}
- *class
- expect Pod/p: {node: $ns-a}

the-slice-comes-later:
- *empty
- create ResourceClaim/c: *one
- *refused
- *slice-of-b
- expect Pod/p: {node: $ns-b}

only-the-newest-generation-counts:
- *four
- create ResourceSlice/$ns-new: {<<: *slice, spec.pool.generation: 2}
- create ResourceClaim/c: {<<: *one, wants.allocationMode: All}
- keep ResourceClaim/c: {allocation: null}
- *runs
- expect ResourceClaim/c: {allocated: r=x}

all-waits-for-the-whole-pool:
- *empty
- create ResourceSlice/$ns-1: {<<: *slice, spec.pool.resourceSliceCount: 2}
- create ResourceClaim/c: {<<: *one, wants.allocationMode: All}
- create Pod/p: {devices: [c]}
- expect Pod/p: {refusal: "*request r: asks for all devices, but resource pool $ns.example/a is currently being updated"}
- create ResourceSlice/$ns-2: {<<: *slice, spec.pool.resourceSliceCount: 2, spec.devices: [{name: z}]}
- expect ResourceClaim/c: {allocation.devices.results: [{}, {}]}

a-device-of-a-rack:
- *empty
- create ResourceSlice/$ns: {<<: *slice, spec.nodeName: null, spec.nodeSelector: &rack {nodeSelectorTerms: [{matchExpressions: [{key: rack, operator: In, values: [$ns]}]}]}}
- create ResourceClaim/c: *one
- create Pod/p: {devices: [c]}
- expect Pod/p: {node: $ns-b}
- expect ResourceClaim/c: {allocation.nodeSelector: *rack}

a-device-of-all-nodes:
- *empty
- create ResourceSlice/$ns: {<<: *slice, spec.nodeName: null, spec.allNodes: true}
- create ResourceClaim/c: *one
- create DaemonSet/d: {devices: [c]}
- expect Pod: [{node: $ns-a}, {node: $ns-b}]
- expect ResourceClaim/c: {allocated: r=x, allocation.nodeSelector: null, status.reservedFor: [{}, {}]}

a-burst-gets-each-device-once:
- *four
- *template
- create ReplicaSet/r: {<<: *generated, spec.replicas: 5}
- keep ResourceClaim: [{allocated: r=d0}, {allocated: r=d1}, {allocated: r=d2}, {allocated: r=d3}, {allocation: null}]
- expect Pod node=$ns-a: 4

the-pods-of-a-job-take-turns:
- *empty
- *slice-of-b
- *template
- create Job/j: {<<: *generated, image: exit-0, spec.completions: 2, spec.parallelism: 2}
- expect Job/j: {status.succeeded: 2}
- expect ResourceClaim: 0

pods-share-a-claim-until-the-last-has-gone:
- *four
- create ResourceClaim/c: *one
- create ReplicaSet/r: {devices: [c], spec.replicas: 3}
- expect Pod node=$ns-a: 3
- patch ReplicaSet/r: {spec.replicas: 1}
- expect ResourceClaim/c: {allocated: r=d0, status.reservedFor: [{}]}
- delete ReplicaSet/r
- expect ResourceClaim/c: {allocation: null, finalizers: null}

a-deleted-pod-makes-room:
- *full
- create ResourceClaim/c: *one
- *refused
- delete Pod/holder
- expect ResourceClaim: [{name: held, allocation: null}, {name: c, allocated: r=d0}]

nobody-is-preempted-for-a-device:
- *full
- create PriorityClass/$ns: {value: 1000}
- create ResourceClaim/c: *one
- create Pod/p: {devices: [c], priority: $ns}
- expect Pod/p: {refusal: "* 2 cannot allocate all claims*"}
- keep Pod/holder: {terminating: false}

admin-access-reaches-used-devices:
- patch Namespace/$ns: {labels.resource.kubernetes.io/admin-access: "true"}
- *full
- create ResourceClaim/c: {<<: *one, wants.adminAccess: true}
- *runs
- expect ResourceClaim/c: {allocation.devices.results: [{device: d0, adminAccess: true}]}

admin-access-takes-nothing-away:
- patch Namespace/$ns: {labels.resource.kubernetes.io/admin-access: "true"}
- *four
- create ResourceClaim/c: {<<: *one, wants: {adminAccess: true, allocationMode: All}}
- *runs
- create ResourceClaim/d: *one
- create Pod/q: {devices: [d]}
- expect ResourceClaim/d: {allocated: r=d0}

a-used-claim-ties-pods-to-its-node:
- *full
- create Pod/p: {<<: *on-b, devices: [held]}
- expect Pod/p: {refusal: "* 1 resourceclaim not available on the node*. *preemption: *"}

an-unused-allocation-is-given-up:
- *four
- *slice-of-b
- create ResourceClaim/c: *one
- status ResourceClaim/c:
    allocation.devices.results: [{request: r, driver: $ns.example, pool: a, device: d0}]
    allocation.nodeSelector.nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [$ns-a]}]}]
- create Pod/p: {<<: *on-b, devices: [c]}
- expect ResourceClaim/c: {allocated: r=x, status.reservedFor: [{name: p}]}
