.claim: &claim
- create PersistentVolumeClaim/c: {class: $ns}

a-claim-stays-until-its-pod-is-gone:
- *claim
- create Pod/p: {claims: [c], node: shared}
- delete PersistentVolumeClaim/c
- keep PersistentVolumeClaim/c: {terminating: true}
- delete Pod/p
- expect PersistentVolumeClaim: 0

a-finished-pod-still-holds-it:
- *claim
- create Pod/p: {claims: [c], node: shared, image: exit-0}
- expect Pod/p: {phase: Succeeded}
- delete PersistentVolumeClaim/c
- keep PersistentVolumeClaim/c: {terminating: true}

a-pod-without-a-node-does-not:
- *claim
- create Pod/p: {claims: [c]}
- delete PersistentVolumeClaim/c
- expect PersistentVolumeClaim: 0

other-finalizers-stay:
- create PersistentVolumeClaim/c: {class: $ns, finalizers: [example.com/hold]}
- delete PersistentVolumeClaim/c
- expect PersistentVolumeClaim/c: {finalizers: [example.com/hold]}

a-removed-finalizer-comes-back:
- *claim
- patch PersistentVolumeClaim/c: {finalizers: null}
- expect PersistentVolumeClaim/c: {finalizers: [kubernetes.io/pvc-protection]}

a-bound-claim-says-if-it-is-unused:
  since: 37
  steps:
  - *claim
  - keep PersistentVolumeClaim/c: {conditions: []}
  - create PersistentVolume/$ns-v
  - &unused
    expect PersistentVolumeClaim/c:
      conditions.Unused: {status: "True", reason: NoPodsUsingPVC, message: No pods are currently referencing this PVC, lastTransitionTime: "20*"}
  - create Pod/p: {claims: [c], pod.schedulerName: absent}
  - &used
    expect PersistentVolumeClaim/c:
      conditions.Unused: {status: "False", reason: PodUsingPVC, message: A pod is currently referencing this PVC}
  - delete Pod/p
  - *unused
  - create Pod/q: {claims: [c], node: shared}
  - *used
  - expect Pod/q: {ready: true}
  - report Pod/q: exit-0
  - *unused
