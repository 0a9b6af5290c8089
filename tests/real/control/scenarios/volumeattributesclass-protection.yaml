.class: &class
- create VolumeAttributesClass/$ns: {driverName: $ns, parameters: {iops: "9"}}
- expect VolumeAttributesClass/$ns: {finalizers: [kubernetes.io/vac-protection]}

a-class-stays-while-a-claim-names-it:
- *class
- create PersistentVolumeClaim/c: {class: $ns, spec.volumeAttributesClassName: $ns}
- keep PersistentVolumeClaim/c: 1
- delete VolumeAttributesClass/$ns
- keep VolumeAttributesClass/$ns: {terminating: true}
- delete PersistentVolumeClaim/c
- expect VolumeAttributesClass/$ns: null

a-class-stays-while-a-volume-has-it:
- *class
- create PersistentVolume/$ns-v: {spec.volumeAttributesClassName: $ns}
- expect PersistentVolume: {phase: Available}
- delete VolumeAttributesClass/$ns
- keep VolumeAttributesClass/$ns: {terminating: true}
- patch PersistentVolume/$ns-v: {spec.volumeAttributesClassName: $ns-other}
- expect VolumeAttributesClass/$ns: null
