a-bound-volume-stays-until-its-claim-is-gone:
- create PersistentVolume/$ns-v
- create PersistentVolumeClaim/c: {class: $ns}
- expect PersistentVolumeClaim/c: {phase: Bound}
- delete PersistentVolume/$ns-v
- keep PersistentVolume/$ns-v: {terminating: true, phase: Bound}
- delete PersistentVolumeClaim/c
- expect PersistentVolume: 0

a-reserved-volume-goes-at-once:
- create PersistentVolume/$ns-v: {spec.claimRef: {namespace: $ns, name: c}}
- patch PersistentVolume/$ns-v: {finalizers: null}
- expect PersistentVolume/$ns-v: {finalizers: [kubernetes.io/pv-protection]}
- delete PersistentVolume/$ns-v
- expect PersistentVolume: 0
