a-taint-evicts-only-the-pod-that-does-not-tolerate-it:
  since: 36
  steps:
  - nodes: [a]
  - create DeviceClass/$ns: {spec.selectors: [{cel: {expression: "device.driver == '$ns.example'"}}]}
  - create ResourceSlice/$ns:
      spec: {driver: $ns.example, nodeName: $ns-a, pool: {name: a, generation: 1, resourceSliceCount: 1}, devices: [{name: one}, {name: two}]}
  - create ResourceClaim/plain: {spec.devices.requests: [{name: r, exactly: {deviceClassName: $ns}}]}
  - create ResourceClaim/tolerant:
      spec.devices.requests: [{name: r, exactly: {deviceClassName: $ns, tolerations: [{operator: Exists, effect: NoExecute}]}}]
  - create Pod/plain: {devices: [plain]}
  - create Pod/tolerant: {devices: [tolerant]}
  - expect Pod: {ready: true, count: 2}
  - patch ResourceSlice/$ns:
      spec.devices: [{name: one, taints: &hot [{key: hot, effect: NoExecute}]}, {name: two, taints: *hot}]
  - expect Pod/plain: null
  - keep Pod/tolerant: {terminating: false}

.devices: &devices
- nodes: [a]
- create DeviceClass/$ns: {spec.selectors: [{cel: {expression: "device.driver == '$ns.example'"}}]}
- create ResourceSlice/$ns:
    spec: {driver: $ns.example, nodeName: $ns-a, pool: {name: a, generation: 1, resourceSliceCount: 1}, devices: [{name: one}, {name: two}]}
.pod: &pod
- create ResourceClaim/c: {spec.devices.requests: [{name: r, exactly: {deviceClassName: $ns}}]}
- create Pod/p: {devices: [c]}
.rule: &rule {spec.deviceSelector.driver: $ns.example, spec.taint.key: hot}

a-rule-keeps-pods-off-its-devices-until-it-is-deleted:
  since: 37
  steps:
  - *devices
  - create DeviceTaintRule/$ns: {<<: *rule, spec.taint.effect: NoSchedule}
  - create DeviceTaintRule/$ns-one: {<<: *rule, spec.deviceSelector.device: one, spec.taint.effect: NoSchedule}
  - expect DeviceTaintRule/$ns-one:
      conditions.EvictionInProgress: {status: "False", reason: OtherEffect, message: Eviction only happens for the NoExecute effect.}
  - keep DeviceTaintRule/$ns: 1
  - *pod
  - expect Pod/p: {refusal: "*cannot allocate all claims*"}
  - delete DeviceTaintRule/$ns
  - expect ResourceClaim/c: {allocated: r=two}

a-dry-run-counts-and-then-the-rule-evicts:
  since: 37
  steps:
  - *devices
  - *pod
  - keep Pod/p: {ready: true}
  - create DeviceTaintRule/$ns: {<<: *rule, spec.taint.effect: None}
  - expect DeviceTaintRule/$ns:
      conditions.EvictionInProgress:
        reason: NoEffect
        message: 2 published devices selected. 1 allocated device selected. 1 pod would be evicted in 1 namespace if the effect was NoExecute. This information will not be updated again. Recreate the DeviceTaintRule to trigger an update.
  - keep Pod/p: {terminating: false}
  - patch DeviceTaintRule/$ns: {spec.taint.effect: NoExecute}
  - expect Pod/p: null
  - expect DeviceTaintRule/$ns:
      conditions.EvictionInProgress: {status: "False", reason: Completed, observedGeneration: 2, message: 1 pod evicted since starting the controller.}

a-toleration-delays-the-eviction-and-the-rule-says-so:
  since: 37
  steps:
  - *devices
  - create ResourceClaim/c:
      spec.devices.requests: [{name: r, exactly: {deviceClassName: $ns, tolerations: [{operator: Exists, effect: NoExecute, tolerationSeconds: 3600}]}}]
  - create Pod/p: {devices: [c]}
  - expect Pod/p: {ready: true}
  - create DeviceTaintRule/$ns: {<<: *rule, spec.taint.effect: NoExecute}
  - expect DeviceTaintRule/$ns:
      conditions.EvictionInProgress: {status: "True", reason: PodsPendingEviction, message: 1 pod needs to be evicted in 1 namespace.}
  - keep Pod/p: {terminating: false}
