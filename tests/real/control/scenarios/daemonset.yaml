.done: &done
  expect DaemonSet/agent: {status.observedGeneration: $(DaemonSet/agent generation), status.numberUnavailable: 0, status.numberAvailable: ">=1"}
.one: &one [{nodes: [a]}, create DaemonSet/agent, *done]
.three: &three [{nodes: [a, b, c]}, create DaemonSet/agent, {expect DaemonSet/agent: {status.numberAvailable: 3}}]
.surge: &surge {spec.updateStrategy.rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
# The real controller does not sync for a taint that lets the pod stay. Its status follows at the next sync.
.sync: &sync
- keep Pod: {terminating: false}
- patch DaemonSet/agent: {annotations.sync: now}
.taint-a: &taint-a
- patch Node/$ns-a: {spec.taints: [{key: x, effect: NoSchedule}]}
- *sync
- expect DaemonSet/agent: {status.numberMisscheduled: 1}

one-pod-for-each-node:
- *three
- expect Pod: [{node: $ns-a}, {node: $ns-b}, {node: $ns-c}]
- expect DaemonSet/agent: {status: {desiredNumberScheduled: 3, currentNumberScheduled: 3, updatedNumberScheduled: 3, numberReady: 3, numberMisscheduled: 0}}
- events DaemonSet/agent: ["Normal SuccessfulCreate: Created pod: agent-*"]

the-pod:
- *one
- expect Pod:
  - labels: {controller-revision-hash: $(ControllerRevision labels.controller-revision-hash), pod-template-generation: "1"}
    pod.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [$ns-a]}]}]
    pod.tolerations: [{key: "*/not-ready", effect: NoExecute, tolerationSeconds: null}, {key: "*/unreachable"}, {key: "*/disk-pressure"}, {key: "*/memory-pressure"}, {key: "*/pid-pressure"}, {key: "*/unschedulable"}]
- expect ControllerRevision: [{name: agent-$(Pod labels.controller-revision-hash), revision: 1, owner: DaemonSet/agent, annotations.deprecated.daemonset.template.generation: "1"}]

host-network-tolerates-a-missing-network:
- nodes: [a]
- status Node/$ns-a: {conditions: [{type: Ready, status: "True"}, {type: NetworkUnavailable, status: "True"}]}
- expect Node/$ns-a: {spec.taints: [{key: "*/network-unavailable"}]}
- create DaemonSet/plain
- create DaemonSet/agent: {pod.hostNetwork: true}
- *done
- keep Pod: [{owner: DaemonSet/agent}]

its-own-toleration-replaces-a-limited-one:
- nodes: [a]
- create DaemonSet/agent: {pod.tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 1}]}
- *done
- expect Pod: {pod.tolerations.0: {key: "*/unreachable", tolerationSeconds: null}}
- report Node/$ns-a: Unknown
- expect Node/$ns-a: {spec.taints: [{}, {}]}
- {keep Pod: [{terminating: false}], for: 4}
- *sync
- expect DaemonSet/agent: {status: {desiredNumberScheduled: 0, numberMisscheduled: 1}}

no-node-fits:
- nodes: [a]
- create DaemonSet/agent: {pod.nodeSelector.disk: ssd}
- keep DaemonSet/agent: {status: {observedGeneration: 1, desiredNumberScheduled: 0}}
- patch Node/$ns-a: {labels.disk: ssd}
- expect Pod: [{ready: true}]
- patch Node/$ns-a: {labels.disk: null}
- expect Pod: 0

node-affinity:
- nodes: {a: {labels.size: "2"}, b: {labels.size: "9"}, c: {labels.zone: x}, d: {}}
- create DaemonSet/agent:
    pod.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms:
    - matchExpressions: [{key: size, operator: Gt, values: ["5"]}]
    - {matchExpressions: [{key: size, operator: DoesNotExist}], matchFields: [{key: metadata.name, operator: NotIn, values: [$ns-d]}]}
- keep Pod: [{node: $ns-b}, {node: $ns-c}]

node-name-in-the-template:
- nodes: [a, b]
- create DaemonSet/agent: {pod.nodeName: $ns-b}
- keep Pod: [{node: $ns-b}]

taints:
- nodes: {a: {spec.taints: [{key: x, value: "1", effect: NoSchedule}]}, b: {spec.taints: [{key: x, value: "2", effect: NoSchedule}]}, c: {spec.taints: [{key: y, effect: PreferNoSchedule}]}}
- create DaemonSet/agent: {pod.tolerations: [{key: x, value: "2"}]}
- keep Pod: [{node: $ns-b}, {node: $ns-c}]

a-cordoned-node-gets-a-pod:
- nodes: {a: {spec.unschedulable: true}}
- create DaemonSet/agent
- *done

no-schedule-keeps-the-pod:
- *one
- *taint-a
- keep Pod: [{terminating: false}]
- delete Pod
- expect DaemonSet/agent: {status.numberMisscheduled: 0}
- keep Pod: 0

no-execute-removes-the-pod:
- *one
- patch Node/$ns-a: {spec.taints: [{key: x, effect: NoExecute}]}
- expect Pod: 0
- patch Node/$ns-a: {spec.taints: null}
- expect Pod: 1

a-new-node-gets-a-pod:
- *one
- nodes: [b]
- expect DaemonSet/agent: {status.numberReady: 2}

a-full-node-keeps-the-pod-pending:
- nodes: {a: {cpu: 1}}
- create DaemonSet/agent: {pod.containers.0.resources.requests.cpu: "2"}
- keep DaemonSet/agent: {status: {desiredNumberScheduled: 1, currentNumberScheduled: 1, updatedNumberScheduled: 1, numberUnavailable: 1}}
- delete Node/$ns-a
- patch DaemonSet/agent: {annotations.sync: again}
- expect Pod: 0

a-failed-pod-is-replaced:
- *one
- report Pod: exit-1
- expect Pod: [{ready: true}]
- events DaemonSet/agent: ["Warning FailedDaemonPod: Found failed daemon pod $ns/agent-* on node $ns-a, will try to kill it", "Normal Successful*"]

a-succeeded-pod-is-replaced:
- *one
- report Pod: exit-0
- expect Pod: [{ready: true}]
- events DaemonSet/agent: ["Normal SucceededDaemonPod: Found succeeded daemon pod $ns/agent-* on node $ns-a, will try to delete it", "Normal Successful*"]

failing-pods-back-off:
- nodes: [a]
- create DaemonSet/agent: {image: exit-1}
- {expect Event reason=SuccessfulCreate: ">=5", after: 6}

a-terminating-pod-delays-its-replacement:
- *one
- patch Pod: {labels.slow: ""}
- delete Pod
- keep Pod: 1
- expect DaemonSet/agent: {status: {currentNumberScheduled: 1, numberReady: 1, updatedNumberScheduled: 1}}
- delete Pod: {gracePeriodSeconds: 0}
- expect Pod: [{terminating: false}]

with-surge-it-is-replaced-at-once:
- nodes: [a]
- create DaemonSet/agent: {<<: *surge, template.metadata.labels.slow: ""}
- delete Pod ready=true
- expect Pod: [{terminating: true}, {terminating: false}]

a-finalizer-on-an-exited-pod-delays-nothing:
- *one
- patch Pod: {finalizers: [example.com/hold]}
- delete Pod
- expect Pod: [{phase: Failed}, {ready: true}]
- patch Pod phase=Failed: {finalizers: null}

deletes-the-younger-of-two-pods:
- *one
- keep Pod: 1
- create Pod/a-twin: {labels.app: agent, node: $ns-a}
- expect Pod: [agent-*]

a-bound-pod-beats-an-older-pending-one:
- nodes: [a]
- create DaemonSet/agent: {pod.schedulerName: none, spec.updateStrategy.type: OnDelete}
- keep Pod: 1
- create Pod/twin: {labels.app: agent, node: $ns-a}
- keep Pod: [twin]

an-adopted-pod-without-a-node-is-left-alone:
- *one
- create Pod/stray: {labels.app: agent, pod.schedulerName: none}
- keep Pod/stray: {owner: DaemonSet/agent, terminating: false}

releases-a-pod:
- *one
- patch Pod: {labels.app: debug}
- expect Pod: [{labels.app: debug, owners: []}, {owner: DaemonSet/agent}]

min-ready-seconds:
- nodes: [a]
- create DaemonSet/agent: {spec.minReadySeconds: 8}
- {expect DaemonSet/agent: {status.numberAvailable: 1}, after: 5}

rolls-one-node-at-a-time:
- *three
- order Pod: [ready *, ready *, ready *]
- patch DaemonSet/agent: {image: ok-2}
- order Pod: [delete *, ready * image=ok-2, delete *, ready *, delete *, ready *]
- expect Pod: {count: 3, labels.pod-template-generation: "2"}

max-unavailable-rounds-up:
- *three
- patch DaemonSet/agent: {image: unready, spec.updateStrategy.rollingUpdate.maxUnavailable: 40%}
- keep Pod: [{image: ok}, {image: unready}, {image: unready}]
- expect DaemonSet/agent: {status: {updatedNumberScheduled: 2, numberAvailable: 1, numberUnavailable: 2}}

unready-old-pods-go-first:
- *three
- report Pod node=!$ns-a: unready
- expect DaemonSet/agent: {status.numberReady: 1}
- patch DaemonSet/agent: {image: unready}
- keep Pod: [{image: ok, node: $ns-a}, {image: unready}, {image: unready}]

a-rollout-removes-a-misscheduled-pod:
- *three
- *taint-a
- patch DaemonSet/agent: {image: ok-2}
- expect Pod: {count: 2, image: ok-2}

surges-one-node-at-a-time:
- *three
- order Pod: [ready *, ready *, ready *]
- always Pod ready=true terminating=false: ">=3"
- patch DaemonSet/agent: {<<: *surge, image: ok-2}
- order Pod: [ready * image=ok-2, delete * image=ok, ready *, delete *, ready *, delete *]

a-broken-surge-is-not-done:
- *one
- keep Pod: 1  # the real controller cannot tell which of two pods of one second is older
- patch DaemonSet/agent: {<<: *surge, image: unready}
- expect Pod phase=Running: 2
- keep DaemonSet/agent: {status: {observedGeneration: 2, updatedNumberScheduled: 0, numberAvailable: 1}}

a-surge-drops-an-unready-old-pod:
- *one
- patch DaemonSet/agent: {<<: *surge, image: unready}
- expect Pod phase=Running: 2
- report Pod image=ok: unready
- expect Pod: [{image: unready}]

unready-old-pods-surge-beyond-the-limit:
- *three
- report Pod: unready
- expect DaemonSet/agent: {status.numberReady: 0}
- patch DaemonSet/agent: {<<: *surge, image: unready}
- expect Pod: {count: 3, image: unready}

a-surge-removes-a-misscheduled-pod:
- *three
- *taint-a
- patch DaemonSet/agent: {<<: *surge, image: ok-2}
- expect Pod: {count: 2, image: ok-2}

a-third-template-replaces-the-surge-pod:
- *one
- keep Pod: 1
- patch DaemonSet/agent: {<<: *surge, image: unready}
- expect Pod phase=Running: 2
- patch DaemonSet/agent: {image: unready-2}
- keep Pod: [{image: ok}, {image: unready-2}]

on-delete:
- *one
- patch DaemonSet/agent: {image: ok-2, spec.updateStrategy: {type: OnDelete, rollingUpdate: null}}
- keep DaemonSet/agent: {status: {observedGeneration: 2, updatedNumberScheduled: 0, numberReady: 1}}
- delete Pod
- expect Pod: [{image: ok-2}]

a-rollback-keeps-the-old-pods:
- *three
- patch DaemonSet/agent: {image: unready}
- expect Pod image=unready: 1
- patch DaemonSet/agent: {image: ok}
- expect Pod ready=true: [{labels.pod-template-generation: "1"}, {labels.pod-template-generation: "1"}, {labels.pod-template-generation: "3"}]
- expect ControllerRevision: [{revision: 2}, {revision: 3}]

the-history-limit-spares-used-revisions:
- nodes: [a]
- create DaemonSet/agent: {spec: {revisionHistoryLimit: 1, updateStrategy: {type: OnDelete}}}
- *done
- patch DaemonSet/agent: {image: ok-2}
- expect ControllerRevision: 2
- patch DaemonSet/agent: {image: ok-3}
- expect ControllerRevision: [{revision: 1}, {revision: 3}]

orphaned-and-made-again:
- *one
- delete DaemonSet/agent: Orphan
- expect DaemonSet: 0
- create DaemonSet/agent
- keep DaemonSet/agent: {status: {updatedNumberScheduled: 1, collisionCount: null}}
- expect ControllerRevision: [{owner: DaemonSet/agent}]
- order Pod: [create *]

made-again-with-another-template-and-the-same-generation:
  differs: The real controller takes a pod for current if its template generation is, so it keeps the old image for ever.
  steps:
  - *one
  - delete DaemonSet/agent: Orphan
  - expect DaemonSet: 0
  - create DaemonSet/agent: {image: ok-2}
  - expect ControllerRevision owner=DaemonSet/agent: [{revision: 1}, {revision: 2}]
  - {keep Pod: [{image: ok-2}], side: ours}
  - {keep Pod: [{image: ok}], side: real}

deleted-in-the-foreground:
- *one
- delete DaemonSet/agent: Foreground
- order DaemonSet,Pod: [gone agent-*, gone agent]
- expect ControllerRevision: 0

a-terminating-set-does-nothing:
- *one
- patch DaemonSet/agent: {finalizers: [example.com/hold]}
- delete DaemonSet/agent
- delete Pod
- keep Pod: 0

admission-refuses:
- nodes: [a]
- create DaemonSet/agent: {pod.serviceAccountName: late}
- events DaemonSet/agent: ["Warning FailedCreate: Error creating: *"]
- expect DaemonSet/agent: {status: {observedGeneration: 1, desiredNumberScheduled: 1, currentNumberScheduled: 0}}
- create ServiceAccount/late
- *done

notices-changes-after-a-restart:
- *three
- stop: manager
- patch Node/$ns-a: {labels.pool: none}
- delete Pod node=$ns-b
- start: manager
- expect Pod terminating=false: [{node: $ns-b}, {node: $ns-c}]

a-pod-moves-within-a-full-quota:
- nodes: {a: {labels.disk: ssd}, b: {labels.disk: hdd}}
- create ResourceQuota/q: {spec.hard.pods: "1"}
- expect ResourceQuota/q: {status.used.pods: "0"}
- create DaemonSet/agent: {pod.nodeSelector.disk: ssd}
- *done
- patch DaemonSet/agent: {pod.nodeSelector.disk: hdd}
- expect Pod: [{node: $ns-b}]

a-surge-without-nodes-keeps-a-misscheduled-pod:
- *one
- *taint-a
- patch DaemonSet/agent: {image: ok-2, spec.updateStrategy.rollingUpdate: {maxSurge: 50%, maxUnavailable: 0}}
- expect DaemonSet/agent: {status.observedGeneration: 2}
- keep Pod: [{image: ok, terminating: false}]
