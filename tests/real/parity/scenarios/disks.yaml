# Each scenario attaches a loop device to a file of its own, and detaches it when the pod is gone.
block-device:
  objects: &objects
  - kind: PersistentVolume
    metadata: {name: "{namespace}-{name}"}
    spec:
      capacity: {storage: 1Mi}
      accessModes: [ReadWriteOnce]
      volumeMode: Block
      local: {path: "/tmp/{namespace}-{name}/device"}
      nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: ["{node}"]}]}]}}
  - kind: PersistentVolumeClaim
    metadata: {name: "{name}"}
    spec: {storageClassName: "", accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 1Mi}}, volumeName: "{namespace}-{name}"}
  sh: &use >-
    exec >/dev/termination-log 2>&1; stat -c '%F %t' /dev/disk; wc -c </dev/disk; head -c 6 /dev/disk; echo;
    printf writer | dd of=/dev/disk conv=fsync 2>/dev/null && echo written; true
  c: &device {volumeDevices: [{name: v, devicePath: /dev/disk}]}
  pod: {volumes: [{name: v, persistentVolumeClaim: {claimName: "{name}"}}]}
  steps: &steps
  - host: >-
      mkdir /tmp/{namespace}-{name} && cd /tmp/{namespace}-{name} && printf before >file && truncate -s 1M file &&
      device=$(losetup --find --show file) && ln -s $device device
  - {begin: null}
  - ended
  - {look: null}
  - {delete: null}
  - gone
  - host: >-
      cd /tmp/{namespace}-{name} && losetup --detach $(readlink device) && mkdir -p /var/log/parity/{namespace}/{name} &&
      head -c 6 file >/var/log/parity/{namespace}/{name}/j && rm device file && rmdir $PWD
  ignore: [FailedMount]
block-device-read-only:
  objects: *objects
  sh: *use
  c: *device
  pod: {volumes: [{name: v, persistentVolumeClaim: {claimName: "{name}", readOnly: true}}]}
  steps: *steps
  ignore: [FailedMount]
