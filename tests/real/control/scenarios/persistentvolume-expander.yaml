a-larger-request-is-left-to-the-driver:
- create StorageClass/$ns: {provisioner: $ns, allowVolumeExpansion: true}
- create PersistentVolume/$ns-v: {annotations.pv.kubernetes.io/provisioned-by: $ns}
- create PersistentVolumeClaim/c: {class: $ns, spec.volumeName: $ns-v}
- expect PersistentVolumeClaim/c: {phase: Bound}
- patch PersistentVolumeClaim/c: {spec.resources.requests.storage: 2Gi}
- events PersistentVolumeClaim/c: ["Normal ExternalExpanding: waiting for an external controller to expand this PVC", ...]
- keep PersistentVolumeClaim/c: {status.capacity.storage: 1Gi, annotations.volume.kubernetes.io/storage-resizer: null}
