level: nodes
without: [statefulset]
steps:
- apply:
    apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec:
      replicas: 2
      selector: {matchLabels: {app: db}}
      template:
        metadata: {labels: {app: db}}
        spec: {containers: [{name: main, image: "db:1"}]}
  until: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, status: {availableReplicas: 2}}
- patch:
    {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {template: {spec: {containers: [{name: main, image: "db:2"}]}}}}
  until:
    {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, status: {observedGeneration: 2, updatedReplicas: 2, availableReplicas: 2}}
- patch: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {replicas: 1}}
  until: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, status: {replicas: 1}}
# These pods stay Pending, because no volume binds their claims.
- apply:
    apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: disks}
    spec:
      replicas: 2
      podManagementPolicy: Parallel
      selector: {matchLabels: {app: disks}}
      persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Delete}
      template:
        metadata: {labels: {app: disks}}
        spec: {containers: [{name: main, image: any}]}
      volumeClaimTemplates:
      - metadata: {name: data}
        spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
- patch: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: disks}, spec: {replicas: 1}}
- delete:
  - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}}
  - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: disks}}
