.volume: &volume
- create CSIDriver/$ns: {spec: {seLinuxMount: true, attachRequired: false}}
- create PersistentVolume/$ns-v
- create PersistentVolumeClaim/c: {class: $ns}
- expect PersistentVolumeClaim/c: {phase: Bound}
.user: &user
  claims: [c]
  node: shared
  pod.containers.0.volumeMounts: [{name: c, mountPath: /c}]
  pod.securityContext.seLinuxOptions.level: "s0:c1"

different-levels-conflict:
- *volume
- create Pod/a: *user
- create Pod/b: {<<: *user, pod.securityContext.seLinuxOptions.level: "s0:c2"}
- events Pod/a: ['Normal SELinuxLabelConflict: SELinuxLabel ":::s0:c1" conflicts with pod b that uses the same volume as this pod with SELinuxLabel ":::s0:c2". *']

equal-levels-do-not:
- *volume
- create Pod/a: *user
- create Pod/b: *user
- keep Pod ready=true: 2
- events Pod: []
