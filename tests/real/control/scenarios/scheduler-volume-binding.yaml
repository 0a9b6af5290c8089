.static: &static
- nodes: {a: {cpu: 64}, b: {labels.zone: two}}
- create StorageClass/$ns: {provisioner: kubernetes.io/no-provisioner, volumeBindingMode: WaitForFirstConsumer}
.dynamic: &dynamic
- nodes: {a: {cpu: 64}, b: {labels.zone: two}}
- create StorageClass/$ns: {provisioner: $ns, volumeBindingMode: WaitForFirstConsumer}
.claim: &claim
- create PersistentVolumeClaim/c: {class: $ns}
.available: &available
- expect PersistentVolume: {phase: Available}
.selected: &selected
- create Pod/p: {cpu: 2, claims: [c]}
- expect PersistentVolumeClaim/c: {annotations.volume.kubernetes.io/selected-node: $ns-a}
.reference: &reference {namespace: $ns, name: c, uid: $(PersistentVolumeClaim/c uid)}

a-missing-claim-and-then-an-unbound-one:
- create Pod/p: {claims: [c]}
- expect Pod/p: {refusal: '0/* nodes are available: persistentvolumeclaim "c" not found. *'}
- *claim
- expect Pod/p: {refusal: "0/* nodes are available: pod has unbound immediate PersistentVolumeClaims. *"}
- create PersistentVolume/$ns-v
- expect Pod/p: {ready: true}

a-missing-claim-is-named-before-an-unbound-one:
- *claim
- create Pod/p: {claims: [c, missing]}
- expect Pod/p: {refusal: '*persistentvolumeclaim "missing" not found*'}

a-terminating-claim:
- create PersistentVolumeClaim/c: {class: $ns, finalizers: [example.com/hold]}
- delete PersistentVolumeClaim/c
- create Pod/p: {claims: [c]}
- expect Pod/p: {refusal: '*persistentvolumeclaim "c" is being deleted*'}

a-lost-claim:
- create PersistentVolumeClaim/c: {spec.volumeName: $ns-v, annotations.pv.kubernetes.io/bind-completed: "yes"}
- expect PersistentVolumeClaim/c: {phase: Lost}
- create Pod/p: {claims: [c]}
- expect Pod/p: {refusal: '*persistentvolumeclaim "c" bound to non-existent persistentvolume "$ns-v"*'}

a-bound-volume-decides-the-node:
- nodes: {a: {cpu: 64}, b: {cpu: 1}}
- create PersistentVolume/$ns-v: {host: $ns-b}
- *claim
- create Pod/small: {cpu: 1, claims: [c]}
- create Pod/large: {cpu: 2, claims: [c]}
- expect Pod: [{node: $ns-b}, {refusal: "*1 node(s) didn't match PersistentVolume's node affinity*"}]

the-smallest-volume-of-the-node:
- *static
- create PersistentVolume/$ns-large: {host: $ns-b, spec.capacity.storage: 9Gi}
- create PersistentVolume/$ns-right: {host: $ns-b, spec.capacity.storage: 2Gi}
- create PersistentVolume/$ns-small: {host: $ns-a, spec.capacity.storage: 1Mi}
- *available
- *claim
- create Pod/p: {claims: [c]}
- expect Pod/p: {node: $ns-b}
- expect PersistentVolume/$ns-right: {phase: Bound, annotations.pv.kubernetes.io/bound-by-controller: "yes"}

no-volume-suits-until-one-is-created:
- *static
- create PersistentVolume/$ns-block: {spec.volumeMode: Block, labels.disk: ssd}
- create PersistentVolume/$ns-mode: {spec.accessModes: [ReadOnlyMany], labels.disk: ssd}
- create PersistentVolume/$ns-unlabelled
- create PersistentVolume/$ns-promised: {labels.disk: ssd, spec.claimRef: {namespace: $ns, name: other}}
- *available
- create PersistentVolumeClaim/c: {class: $ns, spec.selector.matchLabels.disk: ssd}
- create Pod/p: {claims: [c]}
- expect Pod/p: {refusal: "*2 node(s) didn't find available persistent volumes to bind*"}
- create PersistentVolume/$ns-right: {host: $ns-b, labels.disk: ssd}
- expect Pod/p: {node: $ns-b}

two-claims-need-two-volumes-on-one-node:
- *static
- create PersistentVolume/$ns-a: {host: $ns-a}
- create PersistentVolume/$ns-b1: {host: $ns-b}
- create PersistentVolume/$ns-b2: {host: $ns-b}
- *available
- *claim
- create PersistentVolumeClaim/d: {class: $ns}
- create Pod/p: {cpu: 2, claims: [c, d]}
- expect Pod/p: {node: $ns-b}

two-pods-never-get-one-volume:
- *static
- create PersistentVolume/$ns-a: {host: $ns-a}
- create PersistentVolume/$ns-b: {host: $ns-b}
- *available
- create StatefulSet/db:
    spec: {replicas: 3, podManagementPolicy: Parallel}
    spec.volumeClaimTemplates: [{metadata: {name: v}, spec: {storageClassName: $ns, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
- expect Pod: [{node: $ns-a}, {node: $ns-b}, {refusal: "*persistent volumes to bind*"}]

replicas-that-share-a-claim-follow-its-volume:
  differs: On a busy machine, the real scheduler has bound one of these pods to the node without the volume.
  steps:
  - nodes: [a, b]
  - create StorageClass/$ns: {provisioner: kubernetes.io/no-provisioner, volumeBindingMode: WaitForFirstConsumer}
  - create PersistentVolume/$ns-a: {host: $ns-a}
  - create PersistentVolume/$ns-b: {host: $ns-b}
  - *available
  - create ReplicaSet/web: {spec.replicas: 4, cpu: 1, claims: [c]}
  - expect Pod refusal=*found*: 4
  - *claim
  - expect Pod ready=true: 4
  - {expect Pod: {node: $(PersistentVolumeClaim/c spec.volumeName)}, side: ours}

the-pod-waits-for-its-provisioner:
- *dynamic
- *claim
- *selected
- keep Pod/p: {node: null}
- create PersistentVolume/$ns-v: {host: $ns-a, spec.claimRef: *reference}
- expect Pod/p: {node: $ns-a}

an-existing-volume-is-taken-before-a-new-one:
- *dynamic
- create PersistentVolume/$ns-v
- *available
- *claim
- create Pod/p: {claims: [c]}
- expect Pod/p: {ready: true}
- expect PersistentVolumeClaim/c: {annotations.volume.kubernetes.io/selected-node: null}

allowed-topologies:
- nodes: {a: {cpu: 64}, b: {labels.zone: two}}
- create StorageClass/$ns:
    provisioner: $ns
    volumeBindingMode: WaitForFirstConsumer
    allowedTopologies: [{matchLabelExpressions: [{key: zone, values: [two]}]}]
- *claim
- create Pod/p: {cpu: 2, claims: [c]}
- expect PersistentVolumeClaim/c: {annotations.volume.kubernetes.io/selected-node: $ns-b}

the-provisioner-gives-up-on-a-node:
- *dynamic
- *claim
- *selected
- expect PersistentVolumeClaim/c: {annotations.volume.kubernetes.io/storage-provisioner: $ns}
- patch Node/$ns-a: {spec.unschedulable: true}
- keep Pod/p: {node: null}
- patch PersistentVolumeClaim/c: {annotations.volume.kubernetes.io/selected-node: null}
- events Pod/p: ['Warning FailedScheduling: running PreBind plugin "VolumeBinding": binding volumes: provisioning failed for PVC "c"', ...]
- expect PersistentVolumeClaim/c: {annotations.volume.kubernetes.io/selected-node: $ns-b}

the-volume-is-provisioned-on-another-node:
- *dynamic
- *claim
- *selected
- create PersistentVolume/$ns-v: {host: $ns-b, spec.claimRef: *reference}
- expect Pod/p: {node: $ns-b}

the-selected-node-is-deleted:
- *dynamic
- *claim
- *selected
- delete Node/$ns-a
- events Pod/p: ['Warning FailedScheduling: running PreBind plugin "VolumeBinding": binding volumes: failed to get node "$ns-a": *', ...]
- expect Pod/p: {refusal: "*1 node(s) didn't find available persistent volumes to bind*"}

a-deleted-pod-stops-waiting-and-frees-its-node:
- *dynamic
- *claim
- *selected
- create Pod/large: {cpu: 64}
- expect Pod/large: {refusal: "*Insufficient cpu*"}
- delete Pod/p
- expect Pod/large: {node: $ns-a}

waiting-pods-hold-up-no-other:
- *dynamic
- *claim
- create ReplicaSet/web: {spec.replicas: 36, claims: [c]}
- expect Pod: 36
- create Pod/plain
- expect Pod node=*: [plain]

a-restart-keeps-the-selected-node:
- *dynamic
- *claim
- *selected
- stop: scheduler
- create PersistentVolume/$ns-v: {host: $ns-a, spec.claimRef: *reference}
- start: scheduler
- expect Pod/p: {node: $ns-a}

storage-capacity:
- *dynamic
- create CSIDriver/$ns: {spec.storageCapacity: true}
- create CSIStorageCapacity/a: {storageClassName: $ns, capacity: 9Gi, maximumVolumeSize: 1Mi, nodeTopology: {}}
- create CSIStorageCapacity/nowhere: {storageClassName: $ns, capacity: 9Gi}
- *claim
- create Pod/p: {cpu: 2, claims: [c]}
- expect Pod/p: {refusal: "*2 node(s) did not have enough free storage*"}
- create CSIStorageCapacity/b: {storageClassName: $ns, capacity: 1Gi, nodeTopology.matchLabels.zone: two}
- expect PersistentVolumeClaim/c: {annotations.volume.kubernetes.io/selected-node: $ns-b}

an-ephemeral-claim-of-another-owner:
- create PersistentVolume/$ns-v
- create PersistentVolumeClaim/p-v: {class: $ns}
- expect PersistentVolumeClaim: {phase: Bound}
- create Pod/p: &ephemeral
    pod.volumes: [{name: v, ephemeral: {volumeClaimTemplate: {spec: {storageClassName: $ns, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}}]
- expect Pod/p: {refusal: "*PVC $ns/p-v was not created for pod $ns/p (pod is not owner)*"}

an-ephemeral-claim-that-cannot-be-created:
- deny persistentvolumeclaims: CREATE
- create Pod/p: *ephemeral
- expect Pod/p: {refusal: '*waiting for ephemeral volume controller to create the persistentvolumeclaim "p-v"*'}

the-node-with-the-most-free-storage-wins:
  since: 37
  steps:
  - *dynamic
  - create CSIDriver/$ns: {spec.storageCapacity: true}
  - create CSIStorageCapacity/a: {storageClassName: $ns, capacity: 1Gi, nodeTopology.matchLabels.kubernetes.io/hostname: $ns-a}
  - create CSIStorageCapacity/b: {storageClassName: $ns, capacity: 9Gi, nodeTopology.matchLabels.zone: two}
  - *claim
  - keep PersistentVolumeClaim/c: 1
  - create Pod/p: {cpu: 1, claims: [c]}
  - expect PersistentVolumeClaim/c: {annotations.volume.kubernetes.io/selected-node: $ns-b}
