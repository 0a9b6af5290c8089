creates-and-deletes-pods:
- create ReplicaSet/web: {spec.replicas: 2}
- expect ReplicaSet/web: {status: {replicas: 2, readyReplicas: 2, availableReplicas: 2, fullyLabeledReplicas: 2, observedGeneration: 1}}
- expect Pod: {count: 2, owner: ReplicaSet/web, metadata.generateName: web-}
- patch ReplicaSet/web: {spec.replicas: 1}
- expect Pod: 1
- order Pod: [create web-*, create web-*, delete web-*]
- events ReplicaSet/web: ["Normal SuccessfulCreate: Created pod: web-*", "Normal SuccessfulDelete: Deleted pod: web-*"]

replaces-a-pod-that-was-deleted-while-the-manager-was-down:
- create ReplicaSet/web: {spec.replicas: 2}
- expect Pod ready=true: 2
- stop: manager
- {delete Pod: , first: 1}
- expect Pod: 1
- start: manager
- keep Pod ready=true: 2

deletes-from-the-fuller-node-first:
- nodes: [a, b]
- create Pod/a1: {labels.app: web, node: $ns-a}
- create Pod/a2: {labels.app: web, node: $ns-a}
- create Pod/b1: {labels.app: web, node: $ns-b}
- expect Pod ready=true: 3
- create ConfigMap/parent
- create ReplicaSet/web: {spec.replicas: 2, owner: ConfigMap/parent}
- expect Pod: [{node: $ns-a}, {node: $ns-b}]

.two: &two
- create ReplicaSet/web: {spec.replicas: 2}
- expect ReplicaSet/web: {status.readyReplicas: 2}

# Pods a and b, which the ReplicaSet will adopt. Its kubelet leaves them to the scenario.
.pair: &pair
- create Pod/a: {labels.app: web, image: idle, node: shared}
- create Pod/b: {labels.app: web, image: idle, node: shared}

.b-goes: &b-goes
- create ReplicaSet/web: {spec.replicas: 1}
- expect Pod: [a]

pods-get-the-metadata-of-the-template:
- create ReplicaSet/web: {template.metadata: {annotations: {a: b}, finalizers: [example.com/x], name: other}}
- expect Pod: [{name: web-*, annotations.a: b, finalizers: [example.com/x], metadata.ownerReferences: [{apiVersion: apps/v1, controller: true, blockOwnerDeletion: true}]}]
- expect Event involvedObject.kind=ReplicaSet: {source.component: replicaset-controller}
- patch Pod: {finalizers: null}

zero-replicas:
- create ReplicaSet/web: {spec.replicas: 0}
- expect ReplicaSet/web: {status: {observedGeneration: 1, replicas: 0}}
- keep Pod: 0

a-new-template-leaves-the-pods:
- *two
- patch ReplicaSet/web: {image: ok-2, template.metadata.labels.tier: x, spec.replicas: 3}
- expect ReplicaSet/web: {status: {readyReplicas: 3, fullyLabeledReplicas: 1}}
- expect Pod: [{image: ok}, {image: ok}, {image: ok-2}]

adopts-by-expressions:
- create Pod/a: {labels.app: old}
- create Pod/b: {labels.app: other}
- create ReplicaSet/web: {spec.replicas: 2, spec.selector: {matchLabels: null, matchExpressions: [{key: app, operator: In, values: [web, old]}]}}
- expect Pod: [{name: a, owner: ReplicaSet/web}, {name: b, owner: null}, {name: web-*}]

adopts-a-later-pod-and-deletes-it-as-surplus:
- *two
- create Pod/late: {labels.app: web, image: idle}
- events ReplicaSet/web: ["Normal SuccessfulDelete: Deleted pod: late", ...]
- expect Pod/web-*: 2

adopts-a-pod-whose-label-changes:
- create Pod/a: {labels.app: other}
- create ReplicaSet/web: {image: idle}
- expect Pod: 2
- expect Pod/a: {ready: true}
- patch Pod/a: {labels.app: web}
- expect Pod: [{name: a, owner: ReplicaSet/web}]

keeps-other-owners-when-it-adopts:
- create ConfigMap/c
- create Pod/a: {labels.app: web, owners: [ConfigMap/c]}
- create ReplicaSet/web
- expect Pod: [{owner: ReplicaSet/web, metadata.ownerReferences: [{}, {}]}]

leaves-pods-of-another-controller:
- create ConfigMap/c
- create Pod/a: {labels.app: web, owner: ConfigMap/c}
- create ReplicaSet/web
- keep Pod: [{owner: ConfigMap/c}, {owner: ReplicaSet/web}]

does-not-adopt-finished-pods:
- create Pod/done: {labels.app: web, image: exit-0}
- expect Pod/done: {phase: Succeeded}
- create ReplicaSet/web
- expect ReplicaSet/web: {status.readyReplicas: 1}
- keep Pod/done: {owner: null}

does-not-adopt-terminating-pods:
- create Pod/a: {labels: {app: web, slow: ""}}
- expect Pod/a: {ready: true}
- delete Pod/a
- create ReplicaSet/web
- expect ReplicaSet/web: {status.readyReplicas: 1}
- keep Pod/a: {owner: null}

releases-a-pod-that-loses-its-label:
- *two
- {patch Pod: {labels.app: debug}, first: 1}
- expect Pod ready=true: [{labels.app: debug, owners: []}, {owner: ReplicaSet/web}, {owner: ReplicaSet/web}]

does-not-release-a-finished-pod:
- *two
- {report Pod: exit-1, first: 1}
- expect Pod: 3
- patch Pod phase=Failed: {labels.app: debug}
- keep Pod phase=Failed: {owner: ReplicaSet/web}

adopts-again-after-the-reference-is-removed:
- *two
- patch Pod: {owners: []}
- keep Pod: {count: 2, owner: ReplicaSet/web}

replaces-a-failed-pod-and-keeps-it:
- *two
- {report Pod: exit-1, first: 1}
- keep Pod: [{phase: Failed}, {ready: true}, {ready: true}]
- expect ReplicaSet/web: {status.replicas: 2}

replaces-a-terminating-pod-at-once:
- create ReplicaSet/web: {template.metadata.labels.slow: ""}
- delete Pod ready=true
- expect Pod ready=true: [{terminating: true}, {terminating: false}]
- expect ReplicaSet/web: {status: {replicas: 1, readyReplicas: 1}}
- {expect ReplicaSet/web: {status.terminatingReplicas: 1}, since: 35}

min-ready-seconds:
- create ReplicaSet/web: {spec.minReadySeconds: 1000}
- keep ReplicaSet/web: {status: {readyReplicas: 1, availableReplicas: 0}}
- report Pod: {state: ok, ago: 995}
- patch ReplicaSet/web: {annotations.sync: again}
- expect ReplicaSet/web: {status.availableReplicas: 1}

a-pod-that-turns-unready:
- *two
- {report Pod: unready, first: 1}
- expect ReplicaSet/web: {status: {replicas: 2, readyReplicas: 1, availableReplicas: 1}}

deletes-an-unscheduled-pod-first:
- create Pod/a: {labels.app: web, image: idle, node: shared, annotations.controller.kubernetes.io/pod-deletion-cost: "-5"}
- create Pod/b: {labels.app: web, pod.schedulerName: none}
- *b-goes

deletes-a-pending-pod-before-a-running-one:
- *pair
- report Pod/a: {state: unready, restarts: 9}
- *b-goes

deletes-an-unready-pod-before-a-cheap-one:
- *pair
- report Pod/a: ok
- report Pod/b: unready
- patch Pod/a: {annotations.controller.kubernetes.io/pod-deletion-cost: "-5"}
- *b-goes

deletes-a-cheap-pod-before-a-young-one:
- *pair
- report Pod/a: ok
- report Pod/b: {state: ok, ago: 5000}
- patch Pod/b: {annotations.controller.kubernetes.io/pod-deletion-cost: "-1"}
- *b-goes

deletes-a-young-pod-before-one-with-restarts:
- *pair
- report Pod/a: {state: ok, ago: 5000, restarts: 3}
- report Pod/b: ok
- *b-goes

compares-restarts-by-the-worst-container:
- create Pod/a: {labels.app: web, image: idle, node: shared, pod.containers: [{name: c, image: idle}, {name: d, image: idle}]}
- create Pod/b: {labels.app: web, image: idle, node: shared}
- report Pod/a: {state: unready, restarts: 2}
- report Pod/b: {state: unready, restarts: 3}
- *b-goes

without-a-controller-the-nodes-do-not-matter:
- nodes: [a, b]
- create Pod/a1: {labels.app: web, image: idle, node: $ns-a}
- create Pod/a2: {labels.app: web, image: idle, node: $ns-a}
- create Pod/b1: {labels.app: web, image: idle, node: $ns-b}
- report Pod/a*: {state: ok, ago: 5000}
- report Pod/b1: ok
- create ReplicaSet/web: {spec.replicas: 2}
- expect Pod: [a1, a2]

quota-refuses:
- create ResourceQuota/q: {spec.hard.pods: "2"}
- expect ResourceQuota/q: {status.used.pods: "0"}
- create ReplicaSet/web: {spec.replicas: 3}
- expect ReplicaSet/web: {status.replicas: 2, conditions: [{type: ReplicaFailure, status: "True", reason: FailedCreate, message: 'pods "web-*" is forbidden: exceeded quota: q*'}]}
- events ReplicaSet/web: ['Warning FailedCreate: Error creating: pods "web-*" is forbidden: exceeded quota*', ...]
- patch ReplicaSet/web: {spec.replicas: 2}
- expect ReplicaSet/web: {conditions: []}

admission-refuses-until-the-account-exists:
- create ReplicaSet/web: {pod.serviceAccountName: late}
- expect ReplicaSet/web: {conditions.ReplicaFailure.message: '*serviceaccount "late" not found'}
- create ServiceAccount/late
- expect ReplicaSet/web: {status.readyReplicas: 1, conditions: []}

admission-refuses-a-deletion:
- *two
- create ValidatingAdmissionPolicy/$ns:
    spec.matchConstraints: {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $ns}}, resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [pods]}]}
    spec.validations: [{expression: "false", message: pods stay}]
- create ValidatingAdmissionPolicyBinding/$ns: {spec: {policyName: $ns, validationActions: [Deny]}}
- {keep Pod: 2, for: 4}
- patch ReplicaSet/web: {spec.replicas: 1}
- expect ReplicaSet/web: {conditions.ReplicaFailure: {reason: FailedDelete, message: "unable to delete pods: *pods stay"}}
- events ReplicaSet/web: ["Warning FailedDelete: Error deleting: *pods stay", ...]
- delete ValidatingAdmissionPolicyBinding/$ns
- expect ReplicaSet/web: {status.replicas: 1, conditions: []}

deleted-in-the-background:
- *two
- delete ReplicaSet/web
- expect Pod: 0
- order ReplicaSet,Pod: [gone web, gone web-*, gone web-*]

deleted-in-the-foreground:
- *two
- delete ReplicaSet/web: Foreground
- order ReplicaSet,Pod: [gone web-*, gone web-*, gone web]

orphans-go-to-the-next-one:
- *two
- delete ReplicaSet/web: Orphan
- expect ReplicaSet: 0
- expect Pod: {count: 2, owners: []}
- create ReplicaSet/next: {spec: {replicas: 2, selector: {matchLabels: {app: web}}}, template.metadata.labels.app: web}
- keep Pod: {count: 2, name: web-*, owner: ReplicaSet/next}

a-terminating-set-only-counts:
- *two
- patch ReplicaSet/web: {finalizers: [example.com/hold]}
- delete ReplicaSet/web
- {delete Pod: Background, first: 1}
- create Pod/late: {labels.app: web}
- keep ReplicaSet/web: {status.replicas: 1}
- expect Pod: [{name: late, owner: null}, {name: web-*}]

made-again-with-the-same-name:
- *two
- delete ReplicaSet/web
- create ReplicaSet/web: {spec.replicas: 2, image: ok-2}
- expect Pod: {count: 2, image: ok-2, ready: true}

two-sets-with-one-selector:
- *two
- create ReplicaSet/twin: {spec.selector.matchLabels.app: web, template.metadata.labels.app: web}
- keep Pod: [{owner: ReplicaSet/web}, {owner: ReplicaSet/web}, {owner: ReplicaSet/twin}]

moves-pods-off-a-lost-node:
- nodes: [a]
- create ReplicaSet/web: {pod.tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 1}]}
- expect Pod: [{ready: true}]
- nodes: [b]
- report Node/$ns-a: Unknown
- expect Pod: [{node: $ns-a, terminating: true}, {node: $ns-b, ready: true}]
