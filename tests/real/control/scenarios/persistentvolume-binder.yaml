.claim: &claim
- create PersistentVolumeClaim/c: {class: $ns}
.available: &available
- expect PersistentVolume: {phase: Available}
.bound: &bound
- *claim
- expect PersistentVolumeClaim/c: {phase: Bound}
.nfs: &nfs {spec: {csi: null, nfs: {server: 192.0.2.1, path: /}}}
.reference: &reference {namespace: $ns, name: c, uid: $(PersistentVolumeClaim/c uid)}

the-smallest-volume-that-is-large-enough:
- create PersistentVolume/$ns-a: {spec.capacity.storage: 1023Mi}
- create PersistentVolume/$ns-b: {spec.capacity.storage: 3Gi}
- create PersistentVolume/$ns-c: {spec.capacity.storage: 2Gi}
- *available
- *bound
- expect PersistentVolumeClaim/c:
    spec.volumeName: $ns-c
    status: {capacity: {storage: 2Gi}, accessModes: [ReadWriteOnce]}
    annotations: {pv.kubernetes.io/bind-completed: "yes", pv.kubernetes.io/bound-by-controller: "yes"}
- expect PersistentVolume/$ns-c: {phase: Bound, spec.claimRef: *reference, annotations.pv.kubernetes.io/bound-by-controller: "yes"}

fewer-access-modes-count-more-than-the-size:
- create PersistentVolume/$ns-shared: {spec.accessModes: [ReadWriteOnce, ReadWriteMany]}
- create PersistentVolume/$ns-single: {spec.capacity.storage: 2Gi}
- *available
- *bound
- expect PersistentVolumeClaim/c: {spec.volumeName: $ns-single}

no-volume-suits-until-one-is-changed:
- create PersistentVolume/$ns-block: {spec.volumeMode: Block, labels.disk: ssd}
- create PersistentVolume/$ns-mode: {spec.accessModes: [ReadWriteMany], labels.disk: ssd}
- create PersistentVolume/$ns-class: {class: $ns-other, labels.disk: ssd}
- create PersistentVolume/$ns-attributes: {spec.volumeAttributesClassName: $ns, labels.disk: ssd}
- create PersistentVolume/$ns-unlabelled
- *available
- create PersistentVolumeClaim/c: {class: $ns, spec.selector.matchLabels.disk: ssd}
- events PersistentVolumeClaim/c: ['Warning ProvisioningFailed: storageclass.storage.k8s.io "$ns" not found']
- patch PersistentVolume/$ns-unlabelled: {labels.disk: ssd}
- expect PersistentVolumeClaim/c: {spec.volumeName: $ns-unlabelled}

no-class-and-no-volume:
- create PersistentVolumeClaim/c: {class: "", spec.selector.matchLabels.none: $ns}
- events PersistentVolumeClaim/c: ["Normal FailedBinding: no persistent volumes available for this claim and no storage class is set"]

two-claims-and-one-volume:
- *claim
- create PersistentVolumeClaim/d: {class: $ns}
- create PersistentVolume/$ns-v
- keep PersistentVolumeClaim: [{phase: Bound}, {phase: Pending}]

a-reserved-volume-ignores-class-and-selector:
- create PersistentVolume/$ns-v: {class: $ns-other, spec.claimRef: {namespace: $ns, name: c}}
- *available
- create PersistentVolumeClaim/thief: {class: $ns-other}
- create PersistentVolumeClaim/c: {class: $ns, spec.selector.matchLabels.disk: ssd}
- expect PersistentVolumeClaim: [{name: c, phase: Bound}, {phase: Pending}]
- expect PersistentVolume/$ns-v: {annotations.pv.kubernetes.io/bound-by-controller: null}

a-reserved-volume-must-be-large-enough-and-have-the-mode:
- create PersistentVolume/$ns-small: {spec.capacity.storage: 1Mi, spec.claimRef: {namespace: $ns, name: c}}
- create PersistentVolume/$ns-mode: {spec.accessModes: [ReadOnlyMany], spec.claimRef: {namespace: $ns, name: c}}
- *available
- *claim
- keep PersistentVolumeClaim/c: {phase: Pending}

a-named-volume-that-comes-later:
- create PersistentVolumeClaim/c: {class: $ns, spec: {volumeName: $ns-v, selector: {matchLabels: {disk: ssd}}}}
- create PersistentVolume/$ns-other: {labels.disk: ssd}
- keep PersistentVolumeClaim/c: {phase: Pending}
- create PersistentVolume/$ns-v
- expect PersistentVolumeClaim/c: {phase: Bound, annotations.pv.kubernetes.io/bound-by-controller: null}

a-named-volume-that-does-not-suit:
- create PersistentVolume/$ns-v
- *available
- create PersistentVolumeClaim/size: {class: $ns, spec: {volumeName: $ns-v, resources: {requests: {storage: 2Gi}}}}
- create PersistentVolumeClaim/class: {class: other, spec.volumeName: $ns-v}
- create PersistentVolumeClaim/block: {class: $ns, spec: {volumeName: $ns-v, volumeMode: Block}}
- create PersistentVolumeClaim/mode: {class: $ns, spec: {volumeName: $ns-v, accessModes: [ReadWriteMany]}}
- events PersistentVolumeClaim:
  - 'Warning VolumeMismatch: Cannot bind to requested volume "$ns-v": requested PV is too small'
  - 'Warning VolumeMismatch: Cannot bind to requested volume "$ns-v": storageClassName does not match'
  - 'Warning VolumeMismatch: Cannot bind to requested volume "$ns-v": incompatible volumeMode'
  - 'Warning VolumeMismatch: Cannot bind to requested volume "$ns-v": incompatible accessMode'

a-named-volume-that-is-taken:
- create PersistentVolume/$ns-v
- *bound
- create PersistentVolumeClaim/late: {class: $ns, spec.volumeName: $ns-v}
- events PersistentVolumeClaim/late: ['Warning FailedBinding: volume "$ns-v" already bound to a different claim.']

a-restored-claim-of-a-taken-volume-is-lost:
- create PersistentVolume/$ns-v
- *bound
- create PersistentVolumeClaim/copy: {class: $ns, spec.volumeName: $ns-v, annotations.pv.kubernetes.io/bind-completed: "yes"}
- expect PersistentVolumeClaim/copy: {phase: Lost}
- events PersistentVolumeClaim/copy: ["Warning ClaimMisbound: Two claims are bound to the same volume, this one is bound incorrectly"]

a-retained-volume-is-free-only-without-its-reference:
- create PersistentVolume/$ns-v
- *bound
- delete PersistentVolumeClaim/c
- expect PersistentVolumeClaim: 0
- expect PersistentVolume/$ns-v: {phase: Released}
- *claim
- keep PersistentVolumeClaim/c: {phase: Pending}
- patch PersistentVolume/$ns-v: {spec.claimRef: null}
- expect PersistentVolumeClaim/c: {phase: Bound}

a-csi-volume-is-left-to-its-driver-to-delete:
- create PersistentVolume/$ns-v: {spec.persistentVolumeReclaimPolicy: Delete}
- *bound
- delete PersistentVolumeClaim/c
- keep PersistentVolume/$ns-v: {phase: Released}

nothing-can-delete-an-nfs-volume:
- create PersistentVolume/$ns-v: {<<: *nfs, spec.persistentVolumeReclaimPolicy: Delete}
- *bound
- delete PersistentVolumeClaim/c
- expect PersistentVolume/$ns-v: {phase: Failed, status.message: 'error getting deleter volume plugin for volume "$ns-v": no deletable volume plugin matched'}
- events PersistentVolume/$ns-v: ["Warning VolumeFailedDelete: *"]

a-claim-is-lost-with-its-volume-and-found-again:
- create PersistentVolume/$ns-v
- *bound
- delete PersistentVolume/$ns-v
- patch PersistentVolume/$ns-v: {finalizers: null}
- expect PersistentVolumeClaim/c: {phase: Lost, status.capacity: null, status.accessModes: null}
- events PersistentVolumeClaim/c: ["Warning ClaimLost: Bound claim has lost its PersistentVolume. Data on the volume is lost!", ...]
- create PersistentVolume/$ns-v: {spec.capacity.storage: 2Gi}
- expect PersistentVolumeClaim/c: {phase: Bound, status.capacity.storage: 2Gi}

a-grown-volume-does-not-change-its-claim:
- create PersistentVolume/$ns-v
- *bound
- patch PersistentVolume/$ns-v: {spec: {capacity: {storage: 5Gi}, accessModes: [ReadWriteOnce, ReadOnlyMany]}}
- expect PersistentVolumeClaim/c: {status: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce, ReadOnlyMany]}}

an-external-provisioner-is-called:
- create StorageClass/$ns: {provisioner: example.com/disks}
- *claim
- expect PersistentVolumeClaim/c:
    annotations: {volume.kubernetes.io/storage-provisioner: example.com/disks, volume.beta.kubernetes.io/storage-provisioner: example.com/disks}
- events PersistentVolumeClaim/c: ["Normal ExternalProvisioning: Waiting for a volume to be created either by the external provisioner 'example.com/disks' or manually *", ...]
- create PersistentVolume/$ns-v: {spec.claimRef: *reference}
- expect PersistentVolumeClaim/c: {phase: Bound}

second-volumes-of-a-bound-claim-are-given-up:
- create PersistentVolume/$ns-v
- *bound
- create PersistentVolume/$ns-made: {spec: {claimRef: *reference, persistentVolumeReclaimPolicy: Delete}, annotations.pv.kubernetes.io/provisioned-by: $ns}
- create PersistentVolume/$ns-manual: {spec.claimRef: *reference}
- create PersistentVolume/$ns-chosen: {spec.claimRef: *reference, annotations.pv.kubernetes.io/bound-by-controller: "yes"}
- expect PersistentVolume:
  - {name: $ns-v, phase: Bound}
  - {name: $ns-made, phase: Released}
  - {name: $ns-manual, phase: Available, spec.claimRef: {name: c, uid: null}}
  - {name: $ns-chosen, phase: Available, spec.claimRef: null}

a-class-without-a-provisioner:
- create StorageClass/$ns: {provisioner: kubernetes.io/no-provisioner}
- *claim
- events PersistentVolumeClaim/c: ["Warning ProvisioningFailed: no volume plugin matched name: kubernetes.io/no-provisioner", ...]

waits-for-the-first-consumer:
- create StorageClass/$ns: {provisioner: $ns, volumeBindingMode: WaitForFirstConsumer}
- create PersistentVolume/$ns-v
- *available
- *claim
- events PersistentVolumeClaim/c: ["Normal WaitForFirstConsumer: waiting for first consumer to be created before binding"]
- create Pod/p: {claims: [c], pod.schedulerName: nobody}
- events PersistentVolumeClaim/c: ["Normal WaitForPodScheduled: waiting for pod p to be scheduled", ...]

a-default-class-reaches-older-claims:
  alone: true
  steps:
  - create PersistentVolumeClaim/c
  - create PersistentVolumeClaim/none: {class: ""}
  - create StorageClass/$ns: {provisioner: $ns, annotations.storageclass.beta.kubernetes.io/is-default-class: "true"}
  - expect PersistentVolumeClaim: [{name: c, class: $ns}, {class: ""}]

the-class-in-the-old-annotation:
- create PersistentVolume/$ns-v
- create PersistentVolumeClaim/c: {annotations.volume.beta.kubernetes.io/storage-class: $ns}
- expect PersistentVolumeClaim/c: {phase: Bound}

a-claim-that-was-replaced-while-the-manager-was-down:
- create PersistentVolume/$ns-v
- *bound
- stop: manager
- delete PersistentVolumeClaim/c
- patch PersistentVolumeClaim/c: {finalizers: null}
- *claim
- start: manager
- expect PersistentVolume/$ns-v: {phase: Released}
- keep PersistentVolumeClaim/c: {phase: Pending}
