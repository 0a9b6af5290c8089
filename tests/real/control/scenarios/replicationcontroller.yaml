.two: &two
- create ReplicationController/web: {spec.replicas: 2}
- expect ReplicationController/web: {status: {replicas: 2, readyReplicas: 2, availableReplicas: 2, fullyLabeledReplicas: 2, observedGeneration: 1}}

creates-and-deletes-pods:
- *two
- expect Pod: {count: 2, metadata.ownerReferences: [{apiVersion: v1, kind: ReplicationController}]}
- patch ReplicationController/web: {spec.replicas: 0}
- expect Pod: 0
- events ReplicationController/web: ["Normal SuccessfulCreate: Created pod: web-*", "Normal SuccessfulDelete: Deleted pod: web-*"]
- expect Event involvedObject.kind=ReplicationController: {source.component: replication-controller}

the-selector-comes-from-the-template:
- create Pod/a: {labels.app: web}
- create ReplicationController/web: {spec.selector: null}
- keep Pod: [{name: a, owner: ReplicationController/web}]

a-new-selector-releases-the-pods:
- *two
- patch ReplicationController/web: {spec.selector.app: next, template.metadata.labels.app: next}
- expect Pod labels.app=web: {count: 2, owners: []}
- expect Pod labels.app=next: {count: 2, owner: ReplicationController/web}

min-ready-seconds:
- create ReplicationController/web: {spec.minReadySeconds: 8}
- {expect ReplicationController/web: {status.availableReplicas: 1}, after: 5}

admission-refuses:
- create ReplicationController/web: {pod.priorityClassName: none}
- expect ReplicationController/web: {conditions: [{type: ReplicaFailure, reason: FailedCreate, message: "*no PriorityClass with name none was found"}]}

orphans-its-pods-by-default:
- *two
- delete ReplicationController/web: {propagationPolicy: null}
- expect ReplicationController: 0
- keep Pod: {count: 2, owners: []}

deleted-in-the-foreground:
- *two
- delete ReplicationController/web: Foreground
- order ReplicationController,Pod: [gone web-*, gone web-*, gone web]

a-replicaset-of-the-same-name-is-another-owner:
- *two
- create ReplicaSet/web
- keep Pod: [{owner: ReplicationController/web}, {owner: ReplicationController/web}, {owner: ReplicaSet/web}]
