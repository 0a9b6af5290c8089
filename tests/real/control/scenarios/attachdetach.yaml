.managed: &managed {annotations.volumes.kubernetes.io/controller-managed-attach-detach: "true", labels.topology.kubernetes.io/zone: $ns}
.nodes: &nodes
- nodes: {a: *managed, b: *managed}
.claim: &claim
- create PersistentVolumeClaim/c: {class: $ns}
- expect PersistentVolumeClaim/c: {phase: Bound}
.user: &user
- *claim
- create Pod/p: {claims: [c], node: $ns-a}
.attached: &attached
- *nodes
- create PersistentVolume/$ns-v
- *user
- status VolumeAttachment: {status.attached: true}
- expect Node/$ns-a: {status.volumesAttached: [{name: kubernetes.io/csi/$ns^$ns-v}]}
.mounted: &mounted
- *attached
- status Node/$ns-a: {status.volumesInUse: [kubernetes.io/csi/$ns^$ns-v]}
- keep VolumeAttachment: 1
- delete Pod/p
- keep VolumeAttachment: 1

attaches-and-detaches:
- *attached
- expect VolumeAttachment: [{name: csi-*, spec: {attacher: $ns, nodeName: $ns-a, source: {persistentVolumeName: $ns-v}}}]
- events Pod/p: ['Normal SuccessfulAttachVolume: AttachVolume.Attach succeeded for volume "$ns-v" ']
- delete Pod/p
- expect VolumeAttachment: 0
- expect Node/$ns-a: {status.volumesAttached: []}

a-finished-pod-needs-no-volume:
- *attached
- report Pod/p: exit-0
- expect VolumeAttachment: 0

a-mounted-volume-stays-attached:
- *mounted
- status Node/$ns-a: {status.volumesInUse: null}
- expect VolumeAttachment: 0

a-node-that-is-out-of-service-loses-its-volumes:
- *mounted
- report Node/$ns-a: Unknown
- patch Node/$ns-a: {spec.taints: [{key: node.kubernetes.io/out-of-service, effect: NoExecute}]}
- expect VolumeAttachment: 0

one-node-at-a-time:
- *attached
- always VolumeAttachment: "<=1"
- create Pod/q: {claims: [c], node: $ns-b}
- events Pod/q: ['Warning FailedAttachVolume: * for volume "$ns-v" Volume is already used by pod(s) p']
- {events Pod/q: ["Warning FailedAttachVolume: Waiting for detach for volume *"], since: 36}
- delete Pod/p
- expect VolumeAttachment: [{spec.nodeName: $ns-b}]

two-pods-at-once-get-one-attachment:
- *nodes
- always VolumeAttachment: "<=1"
- create Pod/p: {claims: [c], node: $ns-a}
- create Pod/q: {claims: [c], node: $ns-b}
- create PersistentVolume/$ns-v
- *claim
- keep VolumeAttachment: 1

a-shared-volume-is-attached-to-both:
- *nodes
- create PersistentVolume/$ns-v: {spec.accessModes: [ReadWriteOnce, ReadOnlyMany]}
- *user
- create Pod/q: {claims: [c], node: $ns-b}
- expect VolumeAttachment: 2

an-error-of-the-attacher-is-reported:
- *nodes
- create PersistentVolume/$ns-v
- *user
- status VolumeAttachment: {status.attachError.message: no such disk}
- events Pod/p: ['Warning FailedAttachVolume: AttachVolume.Attach failed for volume "$ns-v" : no such disk']
- expect Node/$ns-a: {status.volumesAttached: []}

a-driver-that-needs-no-attachment:
- create CSIDriver/$ns: {spec.attachRequired: false}
- *nodes
- create PersistentVolume/$ns-v
- *user
- keep VolumeAttachment: 0

a-node-whose-kubelet-attaches:
- nodes: [a]
- create PersistentVolume/$ns-v
- *user
- keep VolumeAttachment: 0

a-claim-that-only-names-the-volume-gets-nothing:
- *nodes
- create PersistentVolume/$ns-v
- *claim
- create PersistentVolumeClaim/thief: {class: $ns, spec.volumeName: $ns-v}
- create Pod/p: {claims: [thief], node: $ns-a}
- keep VolumeAttachment: 0

a-pod-that-was-deleted-while-the-manager-was-down:
- *attached
- stop: manager
- delete Pod/p
- expect Pod: 0
- start: manager
- expect VolumeAttachment: 0
