.single: &single
- nodes: [a, b]
- create PersistentVolume/$ns-v: {spec.accessModes: [ReadWriteOncePod]}
- create PersistentVolumeClaim/c: {class: $ns, spec.accessModes: [ReadWriteOncePod]}
- create Pod/first: {claims: [c]}
- expect Pod/first: {ready: true}

read-write-once-pod:
- *single
- create Pod/second: {claims: [c]}
- expect Pod/second: {refusal: "*2 node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod*"}
- delete Pod/first
- expect Pod/second: {ready: true}

a-higher-pod-preempts-for-the-claim:
- *single
- create PriorityClass/$ns: {value: 9}
- create Pod/second: {claims: [c], priority: $ns}
- expect Pod: [{name: second, ready: true}]

an-iscsi-target-is-shared-only-to-read:
- nodes: [a]
- create Pod/first: {node: $ns-a, pod.volumes: [{name: v, iscsi: &disk {targetPortal: 192.0.2.1, iqn: "iqn.2026-01.example:a", lun: 0, readOnly: true}}]}
- create Pod/reads: {pod.volumes: [{name: v, iscsi: *disk}]}
- create Pod/writes: {pod.volumes: [{name: v, iscsi: {<<: *disk, lun: 1, readOnly: false}}]}
- expect Pod: [first, {name: reads, ready: true}, {refusal: "*1 node(s) had no available disk*"}]

disks-of-clouds-and-ceph:
- nodes: [a]
- create Pod/first:
    node: $ns-a
    pod.volumes:
    - &aws {name: a, awsElasticBlockStore: {volumeID: one, readOnly: true}}
    - &gce {name: g, gcePersistentDisk: {pdName: one}}
    - {name: r, rbd: {monitors: [m1, m2], image: one}}
- create Pod/no-aws: {pod.volumes: [*aws]}
- create Pod/no-gce: {pod.volumes: [*gce]}
- create Pod/no-rbd: {pod.volumes: [{name: r, rbd: {monitors: [m2], image: one}}]}
- create Pod/other-ceph: {pod.volumes: [{name: r, rbd: {monitors: [m3], image: one}}]}
- expect Pod/no-*: {count: 3, refusal: "*no available disk*"}
- expect Pod/other-ceph: {node: $ns-a}
