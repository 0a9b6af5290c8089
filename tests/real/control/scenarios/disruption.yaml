.four: &four
- create Deployment/web: {spec.replicas: 4}
- expect Deployment/web: {status.readyReplicas: 4}
.bare: &bare
- create Pod/a: {labels.app: web}
- create Pod/b: {labels.app: web}
- expect Pod ready=true: 2
.one-may-go: &one-may-go {create PodDisruptionBudget/web: {spec.maxUnavailable: 1}}
.violates: &violates 429 Cannot evict pod as it would violate the pod's disruption budget.
.custom: &custom
- create CustomResourceDefinition/statefulsets.$ns.example.com:
    spec.group: $ns.example.com
    spec.scope: Namespaced
    spec.names: {kind: StatefulSet, plural: statefulsets}
    spec.versions: [{name: v1, served: true, storage: true, subresources: {scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}}, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
- create StatefulSet.$ns.example.com/web: {spec.replicas: 2}

min-available:
- *bare
- create PodDisruptionBudget/web: {spec.minAvailable: 1}
- expect PodDisruptionBudget/web:
    status: {expectedPods: 2, currentHealthy: 2, desiredHealthy: 1, disruptionsAllowed: 1, observedGeneration: 1}
    conditions: [{type: DisruptionAllowed, status: "True", reason: SufficientPods, observedGeneration: 1}]
- evict Pod/a
- expect PodDisruptionBudget/web: {status: {expectedPods: 1, disruptionsAllowed: 0, disruptedPods: null}, conditions.DisruptionAllowed.reason: InsufficientPods}
- {evict Pod/b: , refused: *violates}

min-available-percent-rounds-up:
- *four
- create PodDisruptionBudget/web: {spec.minAvailable: 51%}
- expect PodDisruptionBudget/web: {status: {expectedPods: 4, desiredHealthy: 3, disruptionsAllowed: 1}}

max-unavailable-percent-rounds-up:
- *four
- create PodDisruptionBudget/web: {spec.maxUnavailable: 26%}
- expect PodDisruptionBudget/web: {status: {expectedPods: 4, desiredHealthy: 2, disruptionsAllowed: 2}}

max-unavailable-above-the-scale:
- *four
- create PodDisruptionBudget/web: {spec.maxUnavailable: 9}
- expect PodDisruptionBudget/web: {status: {desiredHealthy: 0, disruptionsAllowed: 4}}

neither-limit:
- *bare
- create PodDisruptionBudget/web
- expect PodDisruptionBudget/web: {status: {observedGeneration: 1, expectedPods: 0, currentHealthy: 2, desiredHealthy: 0, disruptionsAllowed: 0}}

no-pods:
- create PodDisruptionBudget/web: {spec.minAvailable: 2}
- expect PodDisruptionBudget/web: {status: {expectedPods: 0, desiredHealthy: 2}, conditions.DisruptionAllowed.reason: InsufficientPods}
- events PodDisruptionBudget/web: ["Normal NoPods: No matching pods found"]

an-empty-selector-takes-all-and-a-missing-one-none:
- *bare
- create PodDisruptionBudget/all: {spec: {minAvailable: 1, selector: {matchLabels: null}}}
- create PodDisruptionBudget/none: {spec: {minAvailable: 1, selector: null}}
- expect PodDisruptionBudget status.observedGeneration=1: [{name: all, status.expectedPods: 2}, {name: none, status.expectedPods: 0}]

unready-terminating-and-finished-pods-are-expected-but-not-healthy:
- *bare
- create Pod/done: {labels.app: web, image: exit-0}
- create Pod/unready: {labels.app: web, image: unready}
- patch Pod/a: {labels.slow: ""}
- delete Pod/a
- create PodDisruptionBudget/web: {spec.minAvailable: 1}
- expect PodDisruptionBudget/web: {status: {expectedPods: 4, currentHealthy: 1, disruptionsAllowed: 0}}

follows-its-spec:
- *bare
- create PodDisruptionBudget/web: {spec.minAvailable: 2}
- expect PodDisruptionBudget/web: {status.desiredHealthy: 2}
- patch PodDisruptionBudget/web: {spec.minAvailable: 0}
- expect PodDisruptionBudget/web: {status: {disruptionsAllowed: 2, observedGeneration: 2}, conditions.DisruptionAllowed.observedGeneration: 2}

follows-the-scale:
- *four
- *one-may-go
- expect PodDisruptionBudget/web: {status.expectedPods: 4}
- patch Deployment/web: {spec.replicas: 2}
- expect PodDisruptionBudget/web: {status: {expectedPods: 2, desiredHealthy: 1, currentHealthy: 2}}

a-rollout-counts-the-deployment-once:
- *four
- patch Deployment/web: {image: unready}
- expect Deployment/web: {status: {replicas: 5, readyReplicas: 3}}
- *one-may-go
- expect PodDisruptionBudget/web: {status: {expectedPods: 4, currentHealthy: 3, disruptionsAllowed: 0}}

adds-the-scales-of-all-kinds:
- create ReplicaSet/web
- create ReplicationController/web
- create StatefulSet/web: {spec.replicas: 3, image: unready}
- *one-may-go
- expect PodDisruptionBudget/web: {status: {expectedPods: 5, currentHealthy: 2, desiredHealthy: 4}}

only-a-deployment-stands-for-its-replicaset:
- create StatefulSet/parent: {spec.replicas: 0}
- create ReplicaSet/web: {spec.replicas: 2, owner: StatefulSet/parent}
- *one-may-go
- expect PodDisruptionBudget/web: {status: {expectedPods: 2, disruptionsAllowed: 1}}

unmanaged-pods:
- *bare
- *one-may-go
- expect PodDisruptionBudget/web: {status: {expectedPods: 0, currentHealthy: 2, disruptionsAllowed: 0}}
- events PodDisruptionBudget/web: ["Warning UnmanagedPods: Pods selected by this PodDisruptionBudget (selector: &LabelSelector{MatchLabels:map[string]string{app: web,},MatchExpressions:[]LabelSelectorRequirement{},}) were found to be unmanaged. *"]

an-owner-without-a-scale:
- create Job/web
- expect Pod: {ready: true}
- *one-may-go
- expect PodDisruptionBudget/web: {status.disruptionsAllowed: 0, conditions.DisruptionAllowed: {reason: SyncFailed, message: jobs.batch does not implement the scale subresource, observedGeneration: 0}}
- events PodDisruptionBudget/web: ["Warning CalculateExpectedPodCountFailed: Failed to calculate the number of expected pods: jobs.batch does not implement the scale subresource"]
- patch PodDisruptionBudget/web: {spec: {maxUnavailable: null, minAvailable: 0}}
- expect PodDisruptionBudget/web: {conditions.DisruptionAllowed: {reason: SufficientPods, message: ""}}

an-owner-that-is-gone:
- create ReplicaSet/web: {template.metadata.labels.slow: ""}
- expect Pod: {ready: true}
- delete ReplicaSet/web
- expect Pod: {terminating: true}
- *one-may-go
- expect PodDisruptionBudget/web: {conditions.DisruptionAllowed: {reason: SyncFailed, message: found no controllers for pod "web-*"}}

an-owner-of-an-unknown-kind:
- create Pod/a: {labels.app: web, metadata.ownerReferences: [{apiVersion: none.example.com/v1, kind: Thing, name: t, uid: $ns-t, controller: true}]}
- *one-may-go
- expect PodDisruptionBudget/web: {conditions.DisruptionAllowed: {reason: SyncFailed, message: no matches for kind "Thing" in *}}

a-custom-kind-called-statefulset:
- *custom
- create Pod/a: {labels.app: web, owner: StatefulSet.$ns.example.com/web}
- create Pod/b: {labels.app: web, owner: StatefulSet.$ns.example.com/web}
# The real manager learns new kinds within 30 s, and does not try a budget again by itself.
- {keep Pod ready=true: 2, for: 35}
- *one-may-go
- expect PodDisruptionBudget/web: {status: {expectedPods: 2, disruptionsAllowed: 1}}

an-eviction-counts-until-the-pod-is-deleted:
- *bare
- create PodDisruptionBudget/web: {spec.minAvailable: 1}
- expect PodDisruptionBudget/web: {status.disruptionsAllowed: 1}
- status PodDisruptionBudget/web: {status.disruptedPods: {a: $(now-110), gone: $(now)}}
- expect PodDisruptionBudget/web: {status: {currentHealthy: 1, disruptionsAllowed: 0, disruptedPods: {a: "*", gone: null}}}
- expect PodDisruptionBudget/web: {status: {disruptionsAllowed: 1, disruptedPods: null}}
- events Pod/a: ["Warning NotDeleted: Pod was expected by PDB $ns/* to be deleted but it wasn't", ...]

an-unready-pod-may-go-if-the-policy-allows:
- *bare
- report Pod: unready
- create PodDisruptionBudget/web: {spec.minAvailable: 1}
- expect PodDisruptionBudget/web: {status: {observedGeneration: 1, currentHealthy: 0}}
- {evict Pod/a: , refused: *violates}
- patch PodDisruptionBudget/web: {spec.unhealthyPodEvictionPolicy: AlwaysAllow}
- evict Pod/a
- expect PodDisruptionBudget/web: {status.expectedPods: 1}

a-stale-disruption-condition-is-reset:
- *bare
- status Pod/a: {conditions: [{type: DisruptionTarget, status: "True", reason: PreemptionByScheduler, lastTransitionTime: $(now-115)}]}
- status Pod/b: {conditions: [{type: DisruptionTarget, status: "True", reason: TerminationByKubelet, lastTransitionTime: $(now-500)}]}
- keep Pod: [{name: a, conditions.DisruptionTarget: {status: "False", reason: null}}, {name: b, conditions.DisruptionTarget.status: "True"}]

counts-again-after-a-restart:
- *bare
- create PodDisruptionBudget/web: {spec.minAvailable: 1}
- expect PodDisruptionBudget/web: {status.disruptionsAllowed: 1}
- stop: manager
- evict Pod/a
- {evict Pod/b: , refused: *violates}
- create Pod/c: {labels.app: web}
- start: manager
- expect PodDisruptionBudget/web: {status: {disruptionsAllowed: 1, disruptedPods: null}}
