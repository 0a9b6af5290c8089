a-taint-evicts-only-the-pod-that-does-not-tolerate-it:
  differs: device taints are off in 1.34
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
  - {expect Pod/plain: null, side: ours}
  - keep Pod/tolerant: {terminating: false}
