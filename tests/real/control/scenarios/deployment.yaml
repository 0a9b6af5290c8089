.done: &done
  expect Deployment/web: {status.observedGeneration: $(Deployment/web generation), status.updatedReplicas: $(Deployment/web spec.replicas), status.replicas: $(Deployment/web spec.replicas), status.unavailableReplicas: 0, conditions.Progressing.reason: NewReplicaSetAvailable}
.one: &one [create Deployment/web, *done]
.four: &four [{create Deployment/web: {spec.replicas: 4}}, *done]
.second: &second [{patch Deployment/web: {image: ok-2}}, *done]
.third: &third [{patch Deployment/web: {image: ok-3}}, *done]
.stuck: &stuck
- *four
- patch Deployment/web: {image: unready}
- expect ReplicaSet: [{image: ok, spec.replicas: 3, status.replicas: 3}, {image: unready, spec.replicas: 2, status.replicas: 2}]

first-rollout:
- create Deployment/web: {spec.replicas: 2, annotations: {team: a, kubectl.kubernetes.io/last-applied-configuration: "{}"}, labels.own: x}
- *done
- expect Deployment/web:
    revision: 1
    conditions.Available: {status: "True", reason: MinimumReplicasAvailable, message: Deployment has minimum availability.}
    conditions.Progressing: {status: "True", message: ReplicaSet "web-*" has successfully progressed.}
- expect ReplicaSet:
  - name: web-$(Pod labels.pod-template-hash)
    owner: Deployment/web
    labels: {app: web, own: null, pod-template-hash: "*"}
    spec.selector.matchLabels.pod-template-hash: "*"
    annotations: {team: a, kubectl.kubernetes.io/last-applied-configuration: null, deployment.kubernetes.io/desired-replicas: "2", deployment.kubernetes.io/max-replicas: "3"}
- events Deployment/web: ["Normal ScalingReplicaSet: Scaled up replica set web-* from 0 to 2"]

zero-replicas:
- create Deployment/web: {spec.replicas: 0}
- expect Deployment/web: {conditions.Available.status: "True", conditions.Progressing.reason: NewReplicaSetAvailable}
- expect ReplicaSet: [{spec.replicas: 0, annotations.deployment.kubernetes.io/max-replicas: "0"}]
- events Deployment/web: []

a-long-name:
- set x: abcdefghij-abcdefghij-abcdefghij-abcdefghij-abcdefghij-abcdefghij-abcdefghij-abcdefghij-abcdefghijk
- create Deployment/$x.$x.abcdefghij-abcdefghij-abcdefghij-abcdefghij-abcdef: {spec.selector.matchLabels.app: web, template.metadata.labels.app: web}
- expect Deployment: {status.readyReplicas: 1}

surge-only:
- create Deployment/web: {spec: {replicas: 2, strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}}}
- *done
- order Pod: [create *, create *]
- always Pod ready=true terminating=false: ">=2"
- *second
- order Pod: [create * image=ok-2, delete * image=ok, create * image=ok-2, delete * image=ok]

no-surge:
- create Deployment/web: {spec: {replicas: 2, strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}}}
- *done
- order Pod: [create *, create *]
- *second
- order Pod: [delete * image=ok, create * image=ok-2, delete * image=ok, create * image=ok-2]

percentages-round-to-safety:
- create Deployment/web: {spec: {replicas: 5, strategy: {rollingUpdate: {maxSurge: 30%, maxUnavailable: 30%}}}}
- *done
- patch Deployment/web: {image: unready}
- keep ReplicaSet: [{image: ok, spec.replicas: 4}, {image: unready, spec.replicas: 3}]

both-limits-round-to-zero:
- create Deployment/web: {spec: {replicas: 2, strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 10%}}}}
- *done
- patch Deployment/web: {image: unready}
- keep ReplicaSet: [{image: ok, spec.replicas: 1}, {image: unready, spec.replicas: 1}]
- expect Deployment/web: {conditions.Available.status: "True", status.availableReplicas: 1}

a-stuck-rollout:
- *stuck
- expect Deployment/web:
    status: {replicas: 5, updatedReplicas: 2, readyReplicas: 3, unavailableReplicas: 2}
    conditions.Available.status: "True"
    conditions.Progressing: {status: "True", reason: ReplicaSetUpdated, message: ReplicaSet "web-*" is progressing.}

a-third-template-replaces-the-unready-pods-first:
- *stuck
- patch Deployment/web: {image: unready-2}
- keep ReplicaSet: [{image: ok, spec.replicas: 3}, {image: unready, spec.replicas: 0}, {image: unready-2, spec.replicas: 2}]

unready-and-ready-old-pods-go-in-two-steps:
- create Deployment/web: {spec: {replicas: 4, strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 2}}}}
- *done
- {report Pod: unready, first: 1}
- expect Deployment/web: {status.readyReplicas: 3}
- patch Deployment/web: {image: unready}
- events Deployment/web: ["*Scaled down replica set * from 4 to 3", "*Scaled down replica set * from 3 to 2", "*Scaled up *"]

scales-up-in-proportion:
- *stuck
- patch Deployment/web: {spec.replicas: 8}
- keep ReplicaSet annotations.deployment.kubernetes.io/max-replicas=10: [{image: ok, spec.replicas: 6}, {image: unready, spec.replicas: 4}]

scales-down-in-proportion:
- *stuck
- patch Deployment/web: {spec.replicas: 2}
- keep ReplicaSet: [{image: ok, spec.replicas: 2}, {image: unready, spec.replicas: 1}]

scales-a-stuck-rollout-to-zero-and-back:
- *stuck
- patch Deployment/web: {spec.replicas: 0}
- expect Pod: 0
- patch Deployment/web: {spec.replicas: 2}
- keep Pod: {count: 2, image: unready}

replicas-and-template-change-at-once:
- *one
- patch Deployment/web: {spec.replicas: 2, image: unready}
- keep ReplicaSet: [{image: ok, spec.replicas: 2}, {image: unready, spec.replicas: 1}]

scaling-keeps-the-rollout-complete:
- create Deployment/web: {image: idle, spec.progressDeadlineSeconds: 3}
- report Pod node=*: ok
- *done
- patch Deployment/web: {spec.replicas: 3}
- {keep Deployment/web: {revision: 1, conditions.Available.status: "False", conditions.Progressing.reason: NewReplicaSetAvailable}, for: 6}

undoes-the-scaling-of-its-replicaset:
- *one
- patch ReplicaSet: {spec.replicas: 3}
- events Deployment/web: ["*Scaled down replica set web-* from 3 to 1", ...]

scales-an-old-replicaset-down-again:
- *one
- *second
- patch ReplicaSet image=ok: {spec.replicas: 2}
- expect ReplicaSet: [{image: ok, spec.replicas: 0}, {image: ok-2, spec.replicas: 1}]

recreate-waits-for-terminating-pods:
- create Deployment/web: {spec: {replicas: 2, strategy: {type: Recreate}}, template.metadata.labels.slow: ""}
- *done
- patch Deployment/web: {image: ok-2}
- keep Pod: {count: 2, terminating: true}
- expect ReplicaSet: 1
- expect Deployment/web: {conditions.Available.status: "False", status.replicas: 0}
- delete Pod: {gracePeriodSeconds: 0}
- expect Pod: {count: 2, image: ok-2, ready: true}

recreate-ignores-finished-pods:
- create Deployment/web: {spec.strategy.type: Recreate}
- report Pod ready=true: exit-1
- expect Pod: [{phase: Failed}, {ready: true}]
- *second
- expect Pod: [{phase: Failed}, {image: ok-2}]

recreate-ends-a-stuck-rollout:
- *stuck
- patch Deployment/web: {spec.strategy: {type: Recreate, rollingUpdate: null}}
- expect Pod: {count: 4, image: unready}

progress-deadline:
- create Deployment/web: {image: unready, spec.progressDeadlineSeconds: 6}
- {expect Deployment/web: {conditions.Progressing: {status: "False", reason: ProgressDeadlineExceeded, message: ReplicaSet "web-*" has timed out progressing.}}, after: 4}
- report Pod: ok
- *done

pausing-keeps-a-missed-deadline:
- create Deployment/web: {image: unready, spec.progressDeadlineSeconds: 1}
- expect Pod: {phase: Running}
- keep Deployment/web: {status.replicas: 1, conditions.Progressing.reason: ProgressDeadlineExceeded}
- patch Deployment/web: {spec.paused: true}
- keep Deployment/web: {status.observedGeneration: 2, conditions.Progressing.reason: ProgressDeadlineExceeded}

no-deadline-means-no-condition:
- *one
- patch Deployment/web: {spec.progressDeadlineSeconds: 2147483647}
- expect Deployment/web: {conditions: [{type: Available}]}

created-paused:
- create Deployment/web: {spec.paused: true}
- keep Deployment/web: {revision: 0, conditions.Progressing: {status: Unknown, reason: DeploymentPaused, message: Deployment is paused}, conditions.Available.status: "False"}
- expect ReplicaSet: 0
- patch Deployment/web: {spec.paused: false}
- *done

paused-scales-but-does-not-roll:
- *one
- patch Deployment/web: {spec.paused: true, image: ok-2, spec.replicas: 2}
- keep ReplicaSet: [{image: ok, status.readyReplicas: 2}]
- expect Deployment/web: {status.updatedReplicas: 0, revision: 1}
- patch Deployment/web: {spec.paused: null}
- *done

paused-still-updates-its-replicaset:
- *one
- patch Deployment/web: {spec.paused: true, spec.minReadySeconds: 1, annotations.note: x}
- expect ReplicaSet: [{spec.minReadySeconds: 1, annotations.note: x}]

paused-numbers-a-rollback:
- *one
- *second
- patch Deployment/web: {spec.paused: true, image: ok}
- expect ReplicaSet: [{image: ok, revision: 3, spec.replicas: 0}, {image: ok-2, revision: 2, spec.replicas: 1}]
- expect Deployment/web: {revision: 3}

resuming-a-stuck-rollout:
- *stuck
- keep Deployment/web: {status.replicas: 5, status.updatedReplicas: 2}
- patch Deployment/web: {spec.paused: true}
- expect Deployment/web: {conditions.Progressing.reason: DeploymentPaused}
- patch Deployment/web: {spec.paused: false}
- keep Deployment/web: {conditions.Progressing: {status: Unknown, reason: DeploymentResumed}}

min-ready-seconds-hold-the-rollout:
- *one
- patch Deployment/web: {image: ok-2, spec.minReadySeconds: 8}
- {expect Pod: [{image: ok-2}], after: 5}
- expect ReplicaSet: [{image: ok, spec.minReadySeconds: 0}, {image: ok-2, spec.minReadySeconds: 8}]

rollbacks-reuse-replicasets:
- *one
- *second
- patch Deployment/web: {image: ok}
- *done
- *second
- patch Deployment/web: {image: ok}
- *done
- expect ReplicaSet: [{image: ok, revision: 5, annotations.deployment.kubernetes.io/revision-history: "1,3"}, {revision: 4}]
- expect Deployment/web: {revision: 5}

a-rollback-with-recreate-is-numbered-at-once:
- create Deployment/web: {spec.strategy.type: Recreate}
- *done
- *second
- expect Pod: [{image: ok-2}]
- patch Pod: {labels.slow: ""}
- patch Deployment/web: {image: ok}
- expect Deployment/web: {revision: 3}
- expect Pod: [{terminating: true}]

rollback-by-annotation:
- create Deployment/web: {annotations.kubernetes.io/change-cause: first}
- *done
- patch Deployment/web: {image: ok-2, annotations: {kubernetes.io/change-cause: second, extra: x}}
- *done
- patch Deployment/web: {annotations.deprecated.deployment.rollback.to: "0"}
- expect Deployment/web: {image: ok, revision: 3, template.metadata.labels.pod-template-hash: null, annotations: {deprecated.deployment.rollback.to: null, kubernetes.io/change-cause: first, extra: null}}
- events Deployment/web: ['Normal DeploymentRollback: Rolled back deployment "web" to revision 1', ...]

rollback-to-a-missing-or-the-same-revision:
- *one
- patch Deployment/web: {annotations.deprecated.deployment.rollback.to: "7"}
- expect Deployment/web: {annotations.deprecated.deployment.rollback.to: null}
- patch Deployment/web: {annotations.deprecated.deployment.rollback.to: "0"}
- expect Deployment/web: {annotations.deprecated.deployment.rollback.to: null}
- patch Deployment/web: {annotations.deprecated.deployment.rollback.to: "1"}
- events Deployment/web:
  - "Warning DeploymentRollbackRevisionNotFound: Unable to find the revision to rollback to."
  - "Warning DeploymentRollbackRevisionNotFound: Unable to find last revision."
  - 'Warning DeploymentRollbackTemplateUnchanged: The rollback revision contains the same template as current deployment "web"'
  - ...

history-limit:
- create Deployment/web: {spec.revisionHistoryLimit: 1}
- *done
- *second
- *third
- expect ReplicaSet: [{revision: 2}, {revision: 3}]
- patch Deployment/web: {spec.revisionHistoryLimit: 0}
- expect ReplicaSet: [{revision: 3}]

history-stays-during-a-rollout-unless-paused:
- *one
- *second
- patch Deployment/web: {image: unready}
- expect Deployment/web: {status.replicas: 2}
- patch Deployment/web: {spec.revisionHistoryLimit: 0}
- keep ReplicaSet: 3
- patch Deployment/web: {spec.paused: true}
- expect ReplicaSet: [{image: ok-2}, {image: unready}]

a-removed-annotation-stays-on-the-replicaset:
- create Deployment/web: {annotations.a: "1"}
- *done
- patch Deployment/web: {annotations: {a: null, b: "2"}}
- expect ReplicaSet: [{annotations: {a: "1", b: "2"}}]

restores-its-revision-annotation:
- *one
- patch Deployment/web: {annotations: null}
- expect Deployment/web: {revision: 1}

adopts-a-replicaset-with-its-template:
- create ReplicaSet/mine: {labels.app: web, spec.selector.matchLabels.app: web, template.metadata.labels.app: web}
- create Deployment/web: {spec.replicas: 2}
- *done
- expect ReplicaSet: [{name: mine, owner: Deployment/web, revision: 1}]

adopts-and-replaces-another-replicaset:
- create ReplicaSet/mine: {labels.app: web, image: ok-0, spec.selector.matchLabels.app: web, template.metadata.labels.app: web}
- expect Pod: {ready: true}
- *one
- expect ReplicaSet: [{name: mine, owner: Deployment/web, revision: 0, spec.replicas: 0}, {revision: 1}]

a-released-replicaset-causes-a-collision:
- *one
- patch ReplicaSet: {labels.app: debug}
- expect ReplicaSet: [{labels.app: debug, owners: []}, {owner: Deployment/web}]
- expect Deployment/web: {status.collisionCount: 1, status.readyReplicas: 1}

replaces-a-deleted-replicaset:
- *one
- set x: $(ReplicaSet uid)
- delete ReplicaSet
- expect ReplicaSet: [{uid: "!$x", revision: 1, status.readyReplicas: 1}]

an-edited-replicaset-is-an-old-one:
- *one
- patch ReplicaSet: {image: ok-edited}
- expect ReplicaSet: [{image: ok-edited, spec.replicas: 0}, {image: ok, revision: 2, spec.replicas: 1}]

quota-refuses-pods:
- create ResourceQuota/q: {spec.hard.pods: "1"}
- expect ResourceQuota/q: {status.used.pods: "0"}
- create Deployment/web: {spec.replicas: 2}
- expect Deployment/web: {status.unavailableReplicas: 1, conditions.ReplicaFailure: {status: "True", reason: FailedCreate, message: "*exceeded quota*"}}
- patch Deployment/web: {spec.replicas: 1}
- expect Deployment/web: {conditions.ReplicaFailure: null, conditions.Available.status: "True"}

quota-refuses-the-replicaset:
- create ResourceQuota/q: {spec.hard.count/replicasets.apps: "0"}
- expect ResourceQuota/q: {status.used.count/replicasets.apps: "0"}
- create Deployment/web
- events Deployment/web: ['Warning ReplicaSetCreateError: *Failed to create new replica set "web-*": *exceeded quota*']
- expect Deployment/web: {status.observedGeneration: null, conditions: [{type: Progressing, status: "False", reason: ReplicaSetCreateError}]}
- delete ResourceQuota/q
- *done

deleted-in-the-background:
- *one
- delete Deployment/web
- order Deployment,ReplicaSet,Pod: [gone web, gone * kind=ReplicaSet, gone * kind=Pod]

deleted-in-the-foreground:
- create Deployment/web: {template.metadata.labels.slow: ""}
- *done
- delete Deployment/web: Foreground
- expect Pod: {terminating: true}
- keep Deployment/web: {terminating: true, status.replicas: 0}
- delete Pod: {gracePeriodSeconds: 0}
- order Deployment,ReplicaSet,Pod: [gone * kind=Pod, gone * kind=ReplicaSet, gone web]

orphaned-and-made-again:
- *one
- *second
- expect Pod: [{image: ok-2}]
- set x: $(Pod uid)
- delete Deployment/web: Orphan
- expect Deployment: 0
- create Deployment/web: {image: ok-2}
- *done
- expect Deployment/web: {revision: 2, status.collisionCount: null}
- expect ReplicaSet: {count: 2, owner: Deployment/web}
- expect Pod: [{uid: $x}]

a-terminating-deployment-only-counts:
- create Deployment/web: {finalizers: [example.com/hold]}
- *done
- delete Deployment/web
- patch Deployment/web: {image: ok-2, spec.replicas: 2, spec.paused: true}
- expect Deployment/web: {status.observedGeneration: 3, status.updatedReplicas: 0, conditions.Progressing.reason: NewReplicaSetAvailable}
- keep ReplicaSet: [{spec.replicas: 1}]

a-rollout-continues-after-a-restart:
- *stuck
- stop: manager
- patch Deployment/web: {image: ok-2}
- start: manager
- *done
- expect ReplicaSet: [{revision: 1}, {revision: 2}, {revision: 3, spec.replicas: 4}]

another-unit-is-no-rollout:
- create Deployment/web: {spec.template.spec.volumes: [{name: cache, emptyDir: {sizeLimit: 1Ki}}]}
- *done
- patch Deployment/web: {spec.template.spec.volumes: [{name: cache, emptyDir: {sizeLimit: "1024"}}]}
- patch Deployment/web: {spec.replicas: 3}
- *done
- expect Deployment/web: {revision: 1}
- expect ReplicaSet: [{spec.replicas: 3}]
