.pod: &pod
  pod.volumes:
  - name: v
    ephemeral:
      volumeClaimTemplate:
        metadata: {labels: {team: red}, annotations: {note: x}}
        spec: {storageClassName: $ns, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}

the-claim-lives-as-long-as-its-pod:
- create PersistentVolume/$ns-v
- create Pod/p: *pod
- expect PersistentVolumeClaim/p-v: {owner: Pod/p, labels.team: red, annotations.note: x, phase: Bound}
- expect Pod/p: {ready: true}
- delete Pod/p
- expect PersistentVolumeClaim: 0

a-deleted-claim-comes-back:
- create Pod/p: *pod
- set old: $(PersistentVolumeClaim/p-v uid)
- delete PersistentVolumeClaim/p-v
- expect PersistentVolumeClaim/p-v: {uid: "!$old"}

a-pod-deleted-in-the-foreground-does-not-wait-for-itself:
- create PersistentVolume/$ns-v
- create Pod/p: *pod
- expect Pod/p: {ready: true}
- delete Pod/p: Foreground
- expect Pod: 0
- expect PersistentVolumeClaim: 0

a-claim-of-that-name-is-not-taken-over:
- create PersistentVolumeClaim/p-v: {class: $ns}
- create Pod/p: *pod
- events Pod/p: ["Warning FailedBinding: ephemeral volume v: PVC $ns/p-v was not created for pod $ns/p (pod is not owner)", ...]
- expect PersistentVolumeClaim/p-v: {owner: null}

a-quota-refuses-the-claim:
- create ResourceQuota/q: {spec.hard.persistentvolumeclaims: 0}
- expect ResourceQuota/q: {status.hard.persistentvolumeclaims: "*"}
- create Pod/p: *pod
- events Pod/p: ["Warning FailedBinding: ephemeral volume v: create PVC p-v: *exceeded quota*", ...]
- delete ResourceQuota/q
- expect PersistentVolumeClaim/p-v: 1
