.limit: &limit
- nodes: [a]
- create CSINode/$ns-a: {spec.drivers: [{name: $ns, nodeID: a, allocatable: {count: 1}}]}
.two: &two
- create PersistentVolume/$ns-c
- create PersistentVolume/$ns-d
- create PersistentVolumeClaim/c: {class: $ns, spec.volumeName: $ns-c}
- create PersistentVolumeClaim/d: {class: $ns, spec.volumeName: $ns-d}
- expect PersistentVolumeClaim: {phase: Bound}

a-shared-volume-counts-once:
- *limit
- *two
- create Pod/first: {claims: [c], node: $ns-a}
- create Pod/same: {claims: [c]}
- create Pod/other: {claims: [d]}
- expect Pod: [first, {name: same, ready: true}, {refusal: "*1 node(s) exceed max volume count*"}]
- delete Pod node=*
- expect Pod/other: {ready: true}

a-claim-that-is-still-to-be-provisioned-counts:
- *limit
- create StorageClass/$ns: {provisioner: $ns, volumeBindingMode: WaitForFirstConsumer}
- create PersistentVolumeClaim/c: {class: $ns}
- create PersistentVolumeClaim/d: {class: $ns}
- create Pod/p: {claims: [c, d]}
- expect Pod/p: {refusal: "*exceed max volume count*"}

an-attachment-counts-until-it-is-gone:
- *limit
- *two
- create VolumeAttachment/$ns: {spec: {attacher: $ns, nodeName: $ns-a, source: {persistentVolumeName: $ns-c}}}
- create Pod/p: {claims: [d]}
- expect Pod/p: {refusal: "*exceed max volume count*"}
- delete VolumeAttachment/$ns
- expect Pod/p: {ready: true}

another-drivers-limit-does-not-count:
- nodes: [a]
- create CSINode/$ns-a: {spec.drivers: [{name: other, nodeID: a, allocatable: {count: 0}}, {name: $ns, nodeID: a}]}
- *two
- create Pod/p: {claims: [c, d]}
- expect Pod/p: {ready: true}

a-driver-can-keep-pods-off-nodes-that-lack-it:
  since: 37
  steps:
  - nodes: [a]
  - create CSIDriver/$ns: {spec.preventPodSchedulingIfMissing: true}
  - *two
  - create Pod/p: {claims: [c]}
  - expect Pod/p: {refusal: "*1 $ns CSI driver is not installed on the node*"}
  - create CSINode/$ns-a: {spec.drivers: [{name: $ns, nodeID: a}]}
  - expect Pod/p: {node: $ns-a}
