.three: &three
- create StatefulSet/db: {spec.replicas: 3}
- expect StatefulSet/db: {status.readyReplicas: 3}
- order Pod: [create db-0, ready db-0, create db-1, ready db-1, create db-2, ready db-2]
.parallel: &parallel
- create StatefulSet/db: {spec: {replicas: 3, podManagementPolicy: Parallel}}
- expect StatefulSet/db: {status.readyReplicas: 3}
- order Pod: [ready *, ready *, ready *]
.rolled: &rolled
- expect Pod: {image: $(StatefulSet/db image), ready: true, terminating: false, count: $(StatefulSet/db spec.replicas)}
- expect StatefulSet/db: {status.currentRevision: $(Pod labels.controller-revision-hash)}
.one: &one [create StatefulSet/db, *rolled]
# Pods that name their node run without bound claims.
.claims: &claims
  pod.nodeName: shared
  spec.replicas: 2
  spec.volumeClaimTemplates: [{metadata: {name: data}, spec: &claim {accessModes: [ReadWriteOnce], storageClassName: $ns, resources: {requests: {storage: 1Gi}}}}]
.two-ready: &two-ready {expect StatefulSet/db: {status.readyReplicas: 2}}

identity:
- create StatefulSet/db: {spec.serviceName: peers, pod.hostname: mine, annotations.team: a}
- *rolled
- expect Pod: [{name: db-0, metadata.generateName: db-, spec: {hostname: db-0, subdomain: peers}, labels: {statefulset.kubernetes.io/pod-name: db-0, apps.kubernetes.io/pod-index: "0"}}]
- expect ControllerRevision: [{name: $(Pod labels.controller-revision-hash), revision: 1, owner: StatefulSet/db, annotations.team: a, labels: {app: db, controller.kubernetes.io/hash: "*", controller-revision-hash: null}}]
- expect StatefulSet/db: {status: {replicas: 1, availableReplicas: 1, currentReplicas: 1, updatedReplicas: 1, collisionCount: 0, observedGeneration: 1}}

no-service-name:
- create StatefulSet/db: {spec.serviceName: null, pod.subdomain: mine}
- expect Pod: [{spec.subdomain: null}]

events:
- create StatefulSet/db: {<<: *claims, spec.replicas: 1}
- *rolled
- patch StatefulSet/db: {spec.replicas: 0}
- events StatefulSet/db: ["Normal SuccessfulCreate: *reate Claim *", "Normal SuccessfulCreate: *reate Pod *", "Normal SuccessfulDelete: *elete Pod *"]
- since: 35
  events StatefulSet/db: ["Normal SuccessfulCreate: Create Claim data-db-0 Pod db-0 in StatefulSet db success", "Normal SuccessfulCreate: Create Pod db-0 in StatefulSet db successful", "Normal SuccessfulDelete: Delete Pod db-0 in StatefulSet db successful"]

scales-down-in-order:
- *three
- patch StatefulSet/db: {spec.replicas: 0}
- order Pod: [delete db-2, gone db-2, delete db-1, gone db-1, delete db-0, gone db-0]

waits-for-an-unready-pod:
- create StatefulSet/db: {spec.replicas: 3, image: unready}
- keep Pod: [{name: db-0, phase: Running}]
- report Pod/db-0: ok
- keep Pod: [db-0, db-1]

waits-for-min-ready-seconds:
- create StatefulSet/db: {spec: {replicas: 2, minReadySeconds: 8}}
- {expect Pod: 2, after: 5}
- expect StatefulSet/db: {status.availableReplicas: 2}

an-unready-pod-blocks-a-scale-down:
- *three
- report Pod/db-0: unready
- expect StatefulSet/db: {status.readyReplicas: 2}
- patch StatefulSet/db: {spec.replicas: 1}
- keep Pod terminating=false: 3
- report Pod/db-0: ok
- expect Pod: [db-0]

the-only-unready-pod-may-be-scaled-away:
- *three
- report Pod/db-2: unready
- patch StatefulSet/db: {spec.replicas: 2}
- expect Pod: [db-0, db-1]

two-unready-pods-block-a-scale-down:
- *three
- report Pod name=!db-0: unready
- expect StatefulSet/db: {status.readyReplicas: 1}
- patch StatefulSet/db: {spec.replicas: 1}
- keep Pod terminating=false: 3

a-pod-that-is-not-available-yet-may-be-scaled-away:
- *one
- report Pod/db-0: {state: ok, ago: 2000}
- patch StatefulSet/db: {spec: {replicas: 2, minReadySeconds: 1000}}
- expect StatefulSet/db: {status: {readyReplicas: 2, availableReplicas: 1}}
- patch StatefulSet/db: {spec.replicas: 1}
- expect Pod: [db-0]

parallel-does-not-wait:
- create StatefulSet/db: {spec: {replicas: 3, podManagementPolicy: Parallel}, image: unready, template.metadata.labels.slow: ""}
- expect Pod phase=Running: 3
- patch StatefulSet/db: {spec.replicas: 0}
- expect Pod terminating=true: 3

a-terminating-pod-still-counts-as-ready:
- create StatefulSet/db: {template.metadata.labels.slow: ""}
- *rolled
- delete Pod/db-0
- keep StatefulSet/db: {status: {replicas: 1, readyReplicas: 1, availableReplicas: 1, currentReplicas: 0, updatedReplicas: 0}}

replaces-a-deleted-pod:
- *three
- delete Pod/db-1
- order Pod: [delete db-1, create db-1]

replaces-a-failed-pod:
- *one
- report Pod/db-0: exit-1
- order Pod: [create db-0, delete db-0, create db-0]
- events StatefulSet/db: ["Normal SuccessfulCreate: *", "Normal SuccessfulDelete: *"]

replaces-a-succeeded-pod:
  differs: With a stale cache, the real controller deletes the pod twice, and warns of that.
  steps:
  - *one
  - report Pod/db-0: exit-0
  - order Pod: [create db-0, delete db-0, create db-0]
  - {events StatefulSet/db: ["Normal SuccessfulCreate: *", "Normal SuccessfulDelete: *"], side: ours}
  - {events StatefulSet/db: ["Normal SuccessfulCreate: *", "Normal SuccessfulDelete: *", ...], side: real}

a-failed-pod-waits-for-lower-ones:
- *three
- report Pod/db-0: unready
- expect StatefulSet/db: {status.readyReplicas: 2}
- report Pod/db-2: exit-1
- keep Pod/db-2: {phase: Failed, terminating: false}

a-pod-on-a-lost-node-is-not-replaced:
- nodes: [a]
- create StatefulSet/db: {pod.tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 1}]}
- *rolled
- nodes: [b]
- report Node/$ns-a: Unknown
- keep Pod: [{node: $ns-a, terminating: true}]
- delete Pod/db-0: {gracePeriodSeconds: 0}
- expect Pod: [{node: $ns-b}]

rolls-from-the-highest-ordinal:
- *three
- patch StatefulSet/db: {image: ok-2}
- order Pod: [delete db-2, ready db-2, delete db-1, ready db-1, delete db-0, ready db-0]
- *rolled

parallel-rolls-one-at-a-time:
- *parallel
- patch StatefulSet/db: {image: ok-2}
- order Pod: [delete db-2, ready db-2, delete db-1, ready db-1, delete db-0, ready db-0]

parallel-rolls-beside-an-unready-pod:
- *parallel
- report Pod/db-0: unready
- patch StatefulSet/db: {image: ok-2}
- *rolled

a-broken-rollout-needs-a-deletion:
- *three
- patch StatefulSet/db: {image: unready}
- expect StatefulSet/db: {status: {replicas: 3, readyReplicas: 2, currentReplicas: 2, updatedReplicas: 1}}
- patch StatefulSet/db: {image: ok}
- keep Pod: [{image: ok}, {image: ok}, {name: db-2, image: unready, terminating: false}]
- delete Pod/db-2
- *rolled

a-pod-deleted-in-a-rollout-gets-the-new-template:
- *three
- patch StatefulSet/db: {image: unready}
- expect Pod/db-2: {image: unready}
- delete Pod/db-0
- expect Pod/db-0: {image: unready}

without-rolling-update-settings-it-gets-the-old-one:
- create StatefulSet/db: {spec: {replicas: 3, updateStrategy: {type: RollingUpdate}}}
- *rolled
- patch StatefulSet/db: {image: unready}
- expect StatefulSet/db: {status: {currentReplicas: 2, updatedReplicas: 1}}
- set x: $(Pod/db-0 uid)
- delete Pod/db-0
- expect Pod/db-0: {uid: "!$x", image: ok}

partition:
- *three
- patch StatefulSet/db: {image: ok-2, spec.updateStrategy.rollingUpdate.partition: 2}
- keep StatefulSet/db: {status: {readyReplicas: 3, currentReplicas: 2, updatedReplicas: 1}}
- delete Pod/db-0
- expect Pod terminating=false: [{name: db-0, image: ok}, {name: db-1, image: ok}, {name: db-2, image: ok-2}]
- patch StatefulSet/db: {spec.updateStrategy.rollingUpdate.partition: 0}
- *rolled

partition-above-the-replicas:
- *one
- patch StatefulSet/db: {image: ok-2, spec.replicas: 3, spec.updateStrategy.rollingUpdate.partition: 2}
- keep Pod: [{image: ok}, {image: ok}, {name: db-2, image: ok-2}]

max-unavailable-is-rounded-down:
  since: 37
  steps:
  - *parallel
  - patch StatefulSet/db: {image: unready, spec.updateStrategy.rollingUpdate.maxUnavailable: 90%}
  - keep Pod image=unready: [db-1, db-2]
  - report Pod/db-2: ok
  - expect Pod: {image: unready, count: 3}

max-unavailable-in-order:
  since: 37
  steps:
  - *three
  - patch StatefulSet/db: {image: unready, spec.updateStrategy.rollingUpdate.maxUnavailable: 2}
  - keep Pod: [{name: db-0, image: ok}, {name: db-1, image: unready}]

max-unavailable-counts-the-pods-below-the-partition:
  since: 37
  steps:
  - *parallel
  - report Pod/db-0: unready
  - expect StatefulSet/db: {status.readyReplicas: 2}
  - patch StatefulSet/db: {image: ok-2, spec.updateStrategy.rollingUpdate.partition: 1}
  - expect StatefulSet/db: {status.observedGeneration: 2}
  - keep Pod: {image: ok, terminating: false, count: 3}
  - report Pod/db-0: ok
  - expect Pod ready=true: [{image: ok}, {image: ok-2}, {image: ok-2}]

parallel-replaces-broken-pods-first:
  since: 37
  steps:
  - *parallel
  - report Pod/db-0: unready
  - expect StatefulSet/db: {status.readyReplicas: 2}
  - patch StatefulSet/db: {image: unready}
  - keep Pod image=unready: [db-0]
  - keep Pod image=ok: {ready: true, terminating: false, count: 2}

on-delete:
- create StatefulSet/db: {spec: {replicas: 2, updateStrategy: {type: OnDelete}}}
- *rolled
- patch StatefulSet/db: {image: ok-2}
- keep StatefulSet/db: {status: {observedGeneration: 2, currentReplicas: 2, updatedReplicas: 0}}
- delete Pod/db-0
- expect Pod: [{name: db-0, image: ok-2}, {name: db-1, image: ok}]

on-delete-completes-an-update:
- create StatefulSet/db: {spec: {replicas: 1, updateStrategy: {type: OnDelete}}}
- *rolled
- patch StatefulSet/db: {image: ok-2}
- expect StatefulSet/db: {status.observedGeneration: 2}
- delete Pod/db-0
- keep StatefulSet/db: {status: {readyReplicas: 1, updatedReplicas: 1}}
- {keep StatefulSet/db: {status.currentReplicas: 1}, since: 37}

scales-down-before-it-rolls:
- *three
- patch StatefulSet/db: {image: ok-2, spec.replicas: 2}
- order Pod: [delete db-2, delete db-1, create db-1, delete db-0, create db-0]

scales-up-before-it-rolls:
- *one
- patch StatefulSet/db: {image: ok-2, spec.replicas: 2}
- order Pod: [create db-0, create db-1 image=ok-2, delete db-0, create db-0]

a-new-template-without-replicas:
- create StatefulSet/db: {spec.replicas: 0}
- expect ControllerRevision: 1
- patch StatefulSet/db: {image: ok-2}
- expect StatefulSet/db: {status.currentRevision: $(ControllerRevision revision=2 name)}

start-ordinal:
- create StatefulSet/db: {spec: {replicas: 2, ordinals: {start: 5}}}
- expect Pod ready=true: [db-5, db-6]
- patch StatefulSet/db: {spec.ordinals.start: 6}
- order Pod: [create db-5, create db-6, create db-7, delete db-5]

partition-counts-from-the-start-ordinal:
- create StatefulSet/db: {spec: {replicas: 2, ordinals: {start: 5}}}
- *rolled
- patch StatefulSet/db: {image: ok-2, spec.updateStrategy.rollingUpdate.partition: 1}
- keep Pod: [{name: db-5, image: ok}, {name: db-6, image: ok-2}]

a-rollback-renumbers-the-revision:
- *one
- patch StatefulSet/db: {image: ok-2}
- *rolled
- patch StatefulSet/db: {image: ok}
- *rolled
- expect ControllerRevision: [{revision: 2}, {revision: 3, name: $(Pod labels.controller-revision-hash)}]

the-history-limit-counts-unused-revisions:
- create StatefulSet/db: {spec: {revisionHistoryLimit: 1, updateStrategy: {type: OnDelete}}}
- *rolled
- patch StatefulSet/db: {image: ok-2}
- expect ControllerRevision: 2
- patch StatefulSet/db: {image: ok-3}
- keep ControllerRevision: 3
- patch StatefulSet/db: {image: ok-4}
- expect ControllerRevision: [{revision: 1}, {revision: 3}, {revision: 4}]

a-deleted-revision-comes-back:
- *one
- delete ControllerRevision
- patch StatefulSet/db: {spec.replicas: 2}
- expect ControllerRevision: [{name: $(Pod/db-0 labels.controller-revision-hash)}]
- order Pod: [create db-0, create db-1]

repairs-the-pod-name-label:
- *one
- patch Pod/db-0: {labels.statefulset.kubernetes.io/pod-name: null}
- expect Pod/db-0: {labels.statefulset.kubernetes.io/pod-name: db-0}
- events StatefulSet/db: ["Normal SuccessfulUpdate: *pdate Pod db-0 in StatefulSet db successful", ...]

adopts-only-pods-with-its-names:
- create Pod/db-0: {labels.app: db}
- create Pod/db-x: {labels.app: db}
- create Pod/db-7: {labels.app: db}
- create StatefulSet/db: {spec.updateStrategy.type: OnDelete}
- expect Pod: [{name: db-0, owner: StatefulSet/db}, {name: db-x, owner: null}]

a-released-pod-blocks-its-name:
- *one
- patch Pod/db-0: {labels.app: debug}
- keep Pod: [{owners: []}]
- expect StatefulSet/db: {status.replicas: 0}
- events StatefulSet/db: ["Normal SuccessfulCreate: *"]
- delete Pod/db-0
- expect Pod: [{owner: StatefulSet/db}]

orphaned-and-made-again:
- *three
- delete StatefulSet/db: Orphan
- expect StatefulSet: 0
- create StatefulSet/db: {spec.replicas: 3}
- keep StatefulSet/db: {status: {updatedReplicas: 3, collisionCount: 0}}
- expect ControllerRevision: [{owner: StatefulSet/db}]
- order Pod: []

orphaned-and-made-again-with-another-template:
- *one
- delete StatefulSet/db: Orphan
- expect StatefulSet: 0
- create StatefulSet/db: {image: ok-2}
- *rolled
- expect ControllerRevision owner=StatefulSet/db: [{revision: 1}, {revision: 2}]

deleted-and-made-again-at-once:
- *one
- stop: manager
- delete StatefulSet/db
- create StatefulSet/db
- start: manager
- order Pod: [create db-0, delete db-0, create db-0]
- keep StatefulSet/db: {status: {readyReplicas: 1, collisionCount: 0}}

deleted-in-the-foreground:
- *one
- delete StatefulSet/db: Foreground
- expect StatefulSet: 0
- order Pod: [create db-0, delete db-0]
- expect ControllerRevision: 0

a-terminating-set-only-counts:
- *three
- patch StatefulSet/db: {finalizers: [example.com/hold]}
- delete StatefulSet/db
- delete Pod/db-1
- keep StatefulSet/db: {status.replicas: 2}

admission-refuses:
- create StatefulSet/db: {pod.serviceAccountName: late}
- events StatefulSet/db: ['Warning FailedCreate: *reate Pod db-0 in StatefulSet db failed error: pods "db-0" is forbidden: *']
- create ServiceAccount/late
- *rolled

parallel-starts-slowly:
- create StatefulSet/db: {spec: {replicas: 3, podManagementPolicy: Parallel}, pod.serviceAccountName: late}
- keep Event reason=FailedCreate: [{message: "* Pod db-0 *"}]

claims-come-from-the-templates:
- create StatefulSet/db:
    pod.volumes: [{name: data, emptyDir: {}}, {name: tmp, emptyDir: {}}]
    spec.volumeClaimTemplates: [{metadata: {name: data, labels: {a: b}, annotations: {c: d}, finalizers: [example.com/x]}, spec: *claim}]
- expect PersistentVolumeClaim: [{name: data-db-0, labels: {app: db, a: b}, annotations.c: d, finalizers.0: example.com/x, owners: []}]
- expect Pod: [{spec.volumes: [{name: data, persistentVolumeClaim: {claimName: data-db-0}}, {name: tmp}]}]

claims-stay-by-default:
- create StatefulSet/db: *claims
- *two-ready
- patch StatefulSet/db: {spec.replicas: 1}
- expect Pod: 1
- delete StatefulSet/db
- expect Pod: 0
- keep PersistentVolumeClaim: {count: 2, terminating: false, owners: []}

uses-an-existing-claim:
- create PersistentVolumeClaim/data-db-0: {labels.mine: x, spec.storageClassName: $ns}
- create StatefulSet/db: *claims
- *two-ready
- expect PersistentVolumeClaim: [{name: data-db-0, labels: {mine: x, app: null}}, data-db-1]

claims-go-with-the-set:
- create StatefulSet/db: {<<: *claims, spec.persistentVolumeClaimRetentionPolicy.whenDeleted: Delete}
- expect PersistentVolumeClaim: {count: 2, owner: StatefulSet/db}
- patch StatefulSet/db: {spec.replicas: 1}
- expect Pod: 1
- keep PersistentVolumeClaim terminating=false: 2
- delete StatefulSet/db
- expect PersistentVolumeClaim: 0

claims-go-with-a-scale-down:
- create StatefulSet/db: {<<: *claims, spec.persistentVolumeClaimRetentionPolicy.whenScaled: Delete}
- *two-ready
- delete Pod/db-0
- patch Pod/db-1: {labels.slow: ""}
- patch StatefulSet/db: {spec.replicas: 1}
- expect Pod/db-1: {terminating: true}
- expect PersistentVolumeClaim: [{name: data-db-0, owners: []}, {name: data-db-1, owner: Pod/db-1}]
- delete Pod/db-1: {gracePeriodSeconds: 0}
- expect PersistentVolumeClaim: [{name: data-db-0, terminating: false}]

a-blocked-scale-down-leaves-the-claims:
- create StatefulSet/db: {<<: *claims, spec.persistentVolumeClaimRetentionPolicy.whenScaled: Delete}
- *two-ready
- report Pod/db-0: unready
- expect StatefulSet/db: {status.readyReplicas: 1}
- patch StatefulSet/db: {spec.replicas: 1}
- keep PersistentVolumeClaim: {count: 2, owners: []}

the-retention-policy-changes:
- create StatefulSet/db: *claims
- *two-ready
- patch StatefulSet/db: {spec.persistentVolumeClaimRetentionPolicy.whenDeleted: Delete}
- expect PersistentVolumeClaim: {count: 2, owner: StatefulSet/db}
- patch StatefulSet/db: {spec.persistentVolumeClaimRetentionPolicy.whenDeleted: Retain}
- expect PersistentVolumeClaim: {count: 2, owners: []}

orphaning-keeps-owned-claims:
- create StatefulSet/db: {<<: *claims, spec.persistentVolumeClaimRetentionPolicy.whenDeleted: Delete}
- *two-ready
- expect PersistentVolumeClaim: {count: 2, owner: StatefulSet/db}
- delete StatefulSet/db: Orphan
- expect StatefulSet: 0
- keep PersistentVolumeClaim: {count: 2, owners: [], terminating: false}

a-claim-with-another-controller:
- create ConfigMap/c
- create PersistentVolumeClaim/data-db-0: {owner: ConfigMap/c, spec.storageClassName: $ns}
- keep PersistentVolumeClaim: 1
- create StatefulSet/db: {<<: *claims, spec.persistentVolumeClaimRetentionPolicy.whenDeleted: Delete}
- expect PersistentVolumeClaim: [{owners: [ConfigMap/c]}, {owners: [StatefulSet/db]}]
- events StatefulSet/db: ["Warning ConflictingController: PersistentVolumeClaim data-db-0 has a conflicting OwnerReference *", ...]

a-terminating-claim-blocks-its-pod:
- create PersistentVolumeClaim/data-db-0: {finalizers: [example.com/hold], spec.storageClassName: $ns}
- delete PersistentVolumeClaim/data-db-0
- keep PersistentVolumeClaim: {finalizers: [example.com/hold]}
- create StatefulSet/db: *claims
- events StatefulSet/db: ["Warning FailedCreate: *reate Pod db-0 in StatefulSet db failed error: pvc data-db-0 is being deleted"]
- patch PersistentVolumeClaim/data-db-0: {finalizers: null}
- *two-ready

a-pending-pod-gets-its-claim-again:
- create StatefulSet/db: {<<: *claims, pod.nodeName: null}
- expect Pod/db-0: {conditions.PodScheduled.status: "False"}
- set x: $(PersistentVolumeClaim/data-db-0 uid)
- delete PersistentVolumeClaim/data-db-0
- expect PersistentVolumeClaim uid=$x: 0
- patch Pod/db-0: {annotations.sync: again}
- expect PersistentVolumeClaim: [{uid: "!$x"}]

quota-refuses-a-claim:
- create ResourceQuota/q: {spec.hard.persistentvolumeclaims: "0"}
- expect ResourceQuota/q: {status.used.persistentvolumeclaims: "0"}
- create StatefulSet/db: *claims
- events StatefulSet/db:
  - "Warning FailedCreate: *reate Claim data-db-0 for Pod db-0 in StatefulSet db failed error: *exceeded quota*"
  - "Warning FailedCreate: *reate Pod db-0 in StatefulSet db failed error: failed to create PVC data-db-0: *exceeded quota*"
- expect Pod: 0

a-rollout-continues-after-a-restart:
- *three
- patch StatefulSet/db: {image: unready}
- expect Pod/db-2: {image: unready, phase: Running}
- stop: manager
- report Pod/db-2: ok
- start: manager
- keep Pod: [{name: db-0, image: ok}, {name: db-1, image: unready}, {name: db-2, ready: true}]

a-new-retention-policy-stops-at-an-unready-pod:
- create StatefulSet/db: *claims
- *two-ready
- report Pod/db-1: unready
- expect StatefulSet/db: {status.readyReplicas: 1}
- patch StatefulSet/db: {spec.persistentVolumeClaimRetentionPolicy.whenDeleted: Delete}
- keep PersistentVolumeClaim: [{name: data-db-0, owner: StatefulSet/db}, {name: data-db-1, owners: []}]
