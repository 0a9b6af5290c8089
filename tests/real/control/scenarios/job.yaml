.complete: &complete {expect Job/j: {conditions.Complete.status: "True"}}
.one: &one [create Job/j, {expect Job/j: {status.ready: 1}}]
.two: &two [{create Job/j: {spec: {completions: 2, parallelism: 2}}}, {expect Job/j: {status.ready: 2}}]
.indexed: &indexed {spec.completionMode: Indexed, spec.completions: 3, spec.parallelism: 3}
.three-ready: &three-ready {expect Job/j: {status.ready: 3}}
# A failure whose back-off is over.
.long-ago: &long-ago {state: exit-1, ago: 700}
.ignore-1: &ignore-1 [{action: Ignore, onExitCodes: {operator: In, values: [1]}}]
.manual: &manual {spec: {manualSelector: true, selector: {matchLabels: {app: j}}}}

completes:
- create Job/j: {image: exit-0}
- expect Job/j:
    status: {succeeded: 1, active: 0, ready: 0, terminating: 0, startTime: "*", completionTime: "*", uncountedTerminatedPods: {succeeded: []}}
    conditions: [{type: SuccessCriteriaMet, reason: CompletionsReached}, {type: Complete, reason: CompletionsReached, message: Reached expected number of succeeded pods}]
- expect Pod: [{finalizers: [], labels.batch.kubernetes.io/job-name: j}]
- events Job/j: ["Normal SuccessfulCreate: Created pod: j-*", "Normal Completed: Job completed"]

parallelism-limits-the-pods:
- always Pod phase=!Succeeded: "<=2"
- create Job/j: {image: exit-0, spec: {completions: 5, parallelism: 2}}
- *complete
- expect Pod: 5

no-more-pods-than-completions:
- create Job/j: {spec: {completions: 2, parallelism: 5}}
- keep Pod: {count: 2, finalizers: [batch.kubernetes.io/job-tracking]}

zero-completions:
- create Job/j: {spec.completions: 0}
- *complete
- expect Pod: 0

zero-parallelism:
- create Job/j: {spec.parallelism: 0}
- keep Job/j: {status: {startTime: "*", active: 0}, conditions: []}

a-work-queue-waits-for-all-pods:
- create Job/j: {spec.parallelism: 3}
- *three-ready
- {report Pod: exit-0, first: 1}
- {report Pod phase=Running: *long-ago, first: 1}
- keep Job/j: {status: {succeeded: 1, failed: 1, active: 1}, conditions: []}
- report Pod phase=Running: exit-1
- *complete

the-template-has-the-finalizer-already:
- create Job/j: {template.metadata.finalizers: [batch.kubernetes.io/job-tracking]}
- expect Pod: [{finalizers: [batch.kubernetes.io/job-tracking]}]

less-parallelism-deletes-without-failures:
- *two
- {report Pod: unready, first: 1}
- expect Job/j: {status.ready: 1}
- patch Job/j: {spec.parallelism: 1}
- expect Pod: [{ready: true}]
- keep Job/j: {status: {active: 1, ready: 1, failed: 0, terminating: 0}}

the-deletion-cost-does-not-matter:
- *two
- {report Pod: {state: ok, ago: 500}, first: 1}
- {patch Pod: {annotations.controller.kubernetes.io/pod-deletion-cost: "-9", labels.old: x}, first: 1}
- patch Job/j: {spec.parallelism: 1}
- expect Pod: [{labels.old: x}]

backoff-limit-zero:
- create Job/j: {image: exit-1, spec.backoffLimit: 0}
- expect Job/j: {status: {failed: 1, completionTime: null}, conditions: [{type: FailureTarget}, {type: Failed, reason: BackoffLimitExceeded}]}
- events Job/j: ["Warning BackoffLimitExceeded: Job has reached the specified backoff limit", ...]

waits-ten-seconds-after-a-failure:
- create Job/j: {image: exit-1, spec.backoffLimit: 1}
- {expect Pod: 2, after: 8}
- expect Job/j: {status.failed: 2, conditions.Failed.status: "True"}

the-back-off-doubles:
- *one
- report Pod: *long-ago
- report Pod ready=true: {state: exit-1, ago: 8}
- {expect Pod: 3, after: 9}

# The failure is dated ahead. Otherwise the 10 s of the back-off can end during the steps, on a busy machine.
the-back-off-outlives-the-failed-pod:
- *one
- report Pod: {state: exit-1, ago: -500}
- expect Job/j: {status.failed: 1}
- delete Pod
- expect Pod: 0
- {keep Pod: 0, for: 4}

# During a back-off, 1.34 cannot write the status of a Job that has ready pods.
a-success-resets-the-back-off:
- create Job/j: {image: unready, spec: {completions: 3, parallelism: 2}}
- expect Pod phase=Running: 2
- {report Pod: {state: exit-1, ago: -500}, first: 1}
- keep Job/j: {status.failed: 1}
- expect Pod: 2
- report Pod phase=Running: exit-0
- expect Job/j: {status: {succeeded: 1, active: 2}}

the-status-is-written-during-a-back-off:
  since: 37
  steps:
  - *two
  - {report Pod: {state: exit-1, ago: -500}, first: 1}
  - keep Job/j: {status: {failed: 1, active: 1, ready: 1}}

the-back-off-after-a-restart:
  differs: The real controller forgets the back-off. Ours reads it from the failed pods.
  steps:
  - *one
  - report Pod: {state: exit-1, ago: -500}
  - expect Job/j: {status.failed: 1}
  - restart: manager
  - create ReplicaSet/sign: {spec.replicas: 0}
  - expect ReplicaSet/sign: {status.observedGeneration: 1}
  - {keep Pod: 1, side: ours}
  - {expect Pod: 2, side: real}

a-deleted-pod-is-a-failure:
- *one
- delete Pod
- {expect Pod: [{terminating: false}], after: 7}
- expect Job/j: {status.failed: 1}

a-terminating-pod-is-replaced:
- create Job/j: {template.metadata.labels.slow: ""}
- delete Pod ready=true
- expect Job/j: {status: {failed: 1, terminating: 1, active: 1}}
- report Pod terminating=true: exit-0
- keep Job/j: {status: {failed: 1, succeeded: 0, terminating: 0}}

replacement-policy-failed:
- create Job/j: {template.metadata.labels.slow: "", spec.podReplacementPolicy: Failed}
- delete Pod ready=true
- keep Job/j: {status: {failed: 0, terminating: 1, active: 0, ready: 0}}
- report Pod: *long-ago
- expect Job/j: {status: {failed: 1, terminating: 0, active: 1}}

a-terminating-pod-may-still-succeed:
- create Job/j: {template.metadata.labels.slow: "", spec.podReplacementPolicy: Failed}
- delete Pod ready=true
- report Pod: exit-0
- expect Job/j: {status: {failed: 0, succeeded: 1}, conditions.Complete.status: "True"}

a-failing-job-deletes-its-ready-pods:
- create Job/j: {spec: {completions: 2, parallelism: 2, backoffLimit: 0}}
- expect Job/j: {status.ready: 2}
- {report Pod: exit-1, first: 1}
- expect Job/j: {status: {failed: 2, active: 0, ready: 0}, conditions.Failed.status: "True"}
- expect Pod: [{phase: Failed}]

restarts-use-up-the-limit:
- create Job/j: {pod.restartPolicy: OnFailure, spec.backoffLimit: 2}
- report Pod ready=true: {state: ok, restarts: 1}
- keep Job/j: {status.ready: 1, conditions: []}
- report Pod: {state: ok, restarts: 2}
- expect Job/j: {status.failed: 1, conditions.Failed.reason: BackoffLimitExceeded}
- expect Pod: 0

restarts-do-not-count-with-never:
- create Job/j: {spec.backoffLimit: 0}
- report Pod ready=true: {state: ok, restarts: 5}
- keep Job/j: {status.ready: 1, conditions: []}

a-later-deadline-does-not-fail-a-complete-job:
- *one
- report Pod: exit-0
- *complete
- patch Job/j: {spec.activeDeadlineSeconds: 0}
- keep Job/j: {conditions.Failed: null}

deadline:
- create Job/j: {spec.activeDeadlineSeconds: 6}
- {expect Job/j: {status.failed: 1, conditions.Failed: {reason: DeadlineExceeded, message: Job was active longer than specified deadline}}, after: 4}
- expect Pod: 0

failed-waits-for-terminating-pods:
- create Job/j: {template.metadata.labels.slow: "", spec.podReplacementPolicy: Failed}
- expect Job/j: {status.ready: 1}
- patch Job/j: {spec.activeDeadlineSeconds: 1}
- keep Job/j: {status: {terminating: 1, failed: 1, ready: 0}, conditions: [{type: FailureTarget}]}
- expect Pod: [{finalizers: []}]
- report Pod: exit-0
- expect Job/j: {status: {failed: 1, succeeded: 0}, conditions.Failed.reason: DeadlineExceeded}

created-suspended:
- create Job/j: {spec: {suspend: true, activeDeadlineSeconds: 1}}
- {keep Job/j: {status.startTime: null, conditions: [{type: Suspended, status: "True", reason: JobSuspended}]}, for: 3}
- patch Job/j: {spec: {suspend: false, activeDeadlineSeconds: null}}
- expect Job/j: {status: {startTime: "*", ready: 1}, conditions: [{type: Suspended, status: "False", reason: JobResumed}]}
- events Job/j: ["Normal Suspended: Job suspended", "Normal Resumed: Job resumed", "Normal SuccessfulCreate: *"]

suspending-deletes-pods-without-failures:
- *two
- patch Job/j: {spec.suspend: true}
- expect Pod: 0
- expect Job/j: {status: {active: 0, ready: 0, failed: 0, terminating: 0}, conditions.Suspended.status: "True"}
- {expect Job/j: {status.startTime: null}, since: 36}

pods-that-a-suspension-deletes-cause-no-back-off:
- create Job/j: {template.metadata.labels.slow: ""}
- expect Job/j: {status.ready: 1}
- patch Job/j: {spec.suspend: true}
- expect Job/j: {status.terminating: 1}
- report Pod: {state: exit-143, ago: -500}
- expect Job/j: {status.terminating: 0}
- status Job/j: {status.startTime: null}  # as 1.36 does, whose API lets no one change it after the resumption
- patch Job/j: {spec.suspend: false}
- expect Job/j: {status: {active: 1, failed: 0}}

policy-fails-the-job:
- create Job/j: {image: exit-42, spec.podFailurePolicy.rules: [{action: Count, onExitCodes: {operator: In, values: [1]}}, {action: FailJob, onExitCodes: {operator: NotIn, values: [2], containerName: c}}]}
- expect Job/j: {status.failed: 1, conditions.Failed: {reason: PodFailurePolicy, message: Container c for pod $ns/j-* failed with exit code 42 matching FailJob rule at index 1}}

policy-reads-containers-before-init-containers:
- create Job/j: {image: idle, pod.initContainers: [{name: i, image: idle}], spec.podFailurePolicy.rules: [{action: FailJob, onExitCodes: {operator: In, values: [1, 2]}}]}
- status Pod node=*:
    phase: Failed
    status.initContainerStatuses: [{name: i, image: idle, state: {terminated: {exitCode: 1}}}]
    status.containerStatuses: [{name: c, image: idle, state: {terminated: {exitCode: 2}}}]
- expect Job/j: {conditions.Failed.message: Container c * exit code 2 *}

policy-ignores-and-backs-off:
- create Job/j: {image: exit-1, spec: {backoffLimit: 0, podFailurePolicy: {rules: *ignore-1}}}
- {expect Pod: 2, after: 8}
- expect Job/j: {status.failed: 0, conditions: []}

policy-ignores-an-eviction:
- create Job/j: {spec: {backoffLimit: 0, podFailurePolicy: {rules: [{action: Ignore, onPodConditions: [{type: DisruptionTarget}]}]}}}
- evict Pod ready=true
- expect Pod: [{terminating: false, ready: true}]
- expect Job/j: {status.failed: 0}

policy-fails-the-job-by-a-condition:
- create Job/j: {spec.podFailurePolicy.rules: [{action: FailJob, onPodConditions: [{type: DisruptionTarget}]}]}
- evict Pod ready=true
- expect Job/j: {conditions.Failed.message: Pod $ns/j-* has condition DisruptionTarget matching FailJob rule at index 0}

indexed-pods:
- create Job/j: {<<: *indexed, spec.parallelism: 2, pod.hostname: mine}
- expect Pod: [{name: j-0-*, index: "0", pod.hostname: j-0}, {name: j-1-*, labels.batch.kubernetes.io/job-completion-index: "1"}]
- expect Pod: {pod.containers.0.env: [{name: JOB_COMPLETION_INDEX, valueFrom: {fieldRef: {fieldPath: "metadata.labels['batch.kubernetes.io/job-completion-index']"}}}]}

a-long-name-keeps-the-index:
- create Job/abcdefghij-abcdefghij-abcdefghij-abcdefghij-abcdefghij-abcde: {<<: *indexed, spec.parallelism: 1}
- expect Pod: [{name: abcdefghij-abcdefghij-abcdefghij-abcdefghij-abcdefghij--0-*}]

completed-indexes:
- create Job/j: {<<: *indexed, spec.completions: 5}
- report Pod index=0 ready=true: exit-0
- report Pod index=2 ready=true: exit-0
- report Pod index=3 ready=true: exit-0
- expect Job/j: {status: {completedIndexes: "0,2,3", succeeded: 3, ready: 2}}
- report Pod ready=true: exit-0
- expect Job/j: {status.completedIndexes: 0-4, conditions.Complete.status: "True"}

a-failed-index-runs-again:
- create Job/j: *indexed
- report Pod index=1 ready=true: *long-ago
- expect Pod index=1: [{phase: Failed}, {ready: true}]

a-duplicate-and-a-stray-index-are-deleted:
- create Job/j: {<<: [*indexed, *manual]}
- *three-ready
- create Pod/twin: {labels.app: j, image: idle, annotations.batch.kubernetes.io/job-completion-index: "1"}
- create Pod/stray: {labels.app: j, image: idle}
- expect Pod: {count: 3, name: j-*}
- keep Job/j: {status.failed: 0}

less-parallelism-deletes-the-unready-index:
- create Job/j: *indexed
- *three-ready
- report Pod index=0: unready
- expect Job/j: {status.ready: 2}
- patch Job/j: {spec.parallelism: 2}
- expect Pod: [{index: "1"}, {index: "2"}]

elastic-indexed-job:
- create Job/j: *indexed
- report Pod index=2 ready=true: exit-0
- expect Job/j: {status.succeeded: 1}
- patch Job/j: {spec: {completions: 1, parallelism: 1}}
- expect Job/j: {status: {succeeded: 0, completedIndexes: null, active: 1, failed: 0}}
- patch Job/j: {spec: {completions: 3, parallelism: 3}}
- *three-ready

limit-per-index:
- create Job/j: {<<: *indexed, spec.backoffLimitPerIndex: 1}
- report Pod index=1 ready=true: *long-ago
- report Pod index=1 ready=true annotations.batch.kubernetes.io/job-index-failure-count=1: exit-1
- keep Job/j: {status: {failedIndexes: "1", failed: 2, active: 2}, conditions: []}
- report Pod ready=true: exit-0
- expect Job/j: {status.completedIndexes: "0,2", conditions.Failed: {reason: FailedIndexes, message: Job has failed indexes}}

a-failed-pod-keeps-its-finalizer-until-its-successor-exists:
- create Job/j: {<<: *indexed, image: unready, spec.backoffLimitPerIndex: 1}
- report Pod index=1 phase=Running: {state: exit-1, ago: -500}
- keep Job/j: {status: {active: "<3", failed: 0}}
- expect Pod index=1: [{finalizers: [batch.kubernetes.io/job-tracking]}]

an-index-in-back-off-keeps-its-turn:
- create Job/j: {<<: *indexed, spec.parallelism: 1, spec.backoffLimitPerIndex: 1}
- report Pod ready=true: exit-1
- {expect Pod: [{index: "0"}, {index: "0"}], after: 7}

ignored-failures-of-an-index:
- create Job/j: {<<: *indexed, spec.backoffLimitPerIndex: 0, spec.podFailurePolicy.rules: *ignore-1}
- report Pod index=0 ready=true: exit-1
- after: 7
  expect Pod index=0 ready=true: {annotations: {batch.kubernetes.io/job-index-failure-count: "0", batch.kubernetes.io/job-index-ignored-failure-count: "1"}}
- expect Job/j: {status.failed: 0, status.failedIndexes: ""}

policy-fails-an-index:
- create Job/j: {<<: *indexed, spec.backoffLimitPerIndex: 5, spec.podFailurePolicy.rules: [{action: FailIndex, onExitCodes: {operator: In, values: [9]}}]}
- report Pod index=2 ready=true: exit-9
- expect Job/j: {status: {failedIndexes: "2", failed: 1, active: 2}}

max-failed-indexes:
- create Job/j: {<<: *indexed, spec.backoffLimitPerIndex: 0, spec.maxFailedIndexes: 1}
- *three-ready
- report Pod index=!1: exit-1
# After a conflict, the real controller also fails the index of the pod that it has deleted: 0-2.
- expect Job/j: {status: {failed: 3, failedIndexes: "0*2"}, conditions.Failed.reason: MaxFailedIndexesExceeded}

success-policy-by-index:
- create Job/j: {<<: *indexed, spec.successPolicy.rules: [{succeededCount: 3}, {succeededIndexes: "0"}]}
- *three-ready
- report Pod index=1: exit-0
- keep Job/j: {status.succeeded: 1, conditions: []}
- report Pod index=0: exit-0
- expect Job/j: {status: {succeeded: 2, failed: 0, active: 0}, conditions.Complete: {reason: SuccessPolicy, message: Matched rules at index 1}}
- expect Pod: 2

success-waits-for-terminating-pods:
- create Job/j: {<<: *indexed, template.metadata.labels.slow: "", spec.successPolicy.rules: [{succeededCount: 1, succeededIndexes: 1-2}]}
- *three-ready
- report Pod index=2: exit-0
- keep Job/j: {status: {terminating: 2, failed: 0}, conditions: [{type: SuccessCriteriaMet}]}
- report Pod terminating=true: exit-1
- expect Job/j: {status.failed: 0, conditions.Complete.status: "True"}

failure-beats-success:
- create Job/j: {<<: *indexed, spec.backoffLimit: 0, spec.successPolicy.rules: [{succeededIndexes: "0"}]}
- *three-ready
- stop: manager
- report Pod index=0: exit-0
- report Pod index=1: exit-1
- start: manager
- expect Job/j: {status: {succeeded: 1, failed: 2}, conditions.Failed.reason: BackoffLimitExceeded}

counts-pods-that-were-deleted-while-the-manager-was-down:
- *two
- stop: manager
- report Pod: exit-0
- delete Pod
- start: manager
- expect Job/j: {status.succeeded: 2, conditions.Complete.status: "True"}
- expect Pod: 0

counted-pods-may-go:
- *two
- {report Pod: exit-0, first: 1}
- expect Job/j: {status.succeeded: 1}
- delete Pod phase=Succeeded
- keep Pod: 1
- expect Job/j: {status.succeeded: 1}

adopts-too-many-succeeded-pods:
- create Pod/a: {labels.app: j, image: exit-0}
- create Pod/b: {labels.app: j, image: exit-0}
- keep Pod phase=Succeeded: 2
- create Job/j: *manual
- expect Job/j: {status.succeeded: 2}
- events Job/j: ["Warning TooManySucceededPods: Too many succeeded pods running after completion count reached", "Normal Completed: Job completed"]

releases-a-pod-without-counting-it:
- *one
- patch Pod: {labels: null}
- expect Pod: [{owners: [], finalizers: []}, {owner: Job/j}]
- keep Job/j: {status: {active: 1, failed: 0}}

managed-by-another-controller:
- create Job/j: {<<: *manual, spec.managedBy: example.com/queue}
- create Pod/theirs: {labels.app: j, owner: Job/j, image: exit-0, finalizers: [batch.kubernetes.io/job-tracking]}
- keep Pod: [{phase: Succeeded, finalizers: [batch.kubernetes.io/job-tracking]}]
- expect Job/j: {status.startTime: null}

quota-refuses-some-pods:
- create ResourceQuota/q: {spec.hard.pods: "1"}
- expect ResourceQuota/q: {status.used.pods: "0"}
- create Job/j: {spec: {completions: 3, parallelism: 3}}
- expect Job/j: {status: {active: 1, ready: 1, failed: 0}}
- events Job/j: ["Warning FailedCreate: Error creating: *exceeded quota*", ...]

a-deadline-passes-while-admission-refuses:
- create Job/j: {pod.serviceAccountName: none, spec.activeDeadlineSeconds: 6}
- {expect Job/j: {conditions.Failed.reason: DeadlineExceeded}, within: 30}

deleted-in-the-background:
- *two
- delete Job/j
- expect Pod: 0

deleted-in-the-foreground:
- *two
- delete Job/j: Foreground
- order Job,Pod: [gone j-*, gone j-*, gone j]

orphans-its-pods-by-default:
- *two
- delete Job/j: {propagationPolicy: null}
- expect Job: 0
- keep Pod: {count: 2, owners: [], finalizers: [], terminating: false}

a-terminating-job-stops-tracking:
- create Job/j: {finalizers: [example.com/hold]}
- expect Job/j: {status.ready: 1}
- delete Job/j
- keep Pod: [{finalizers: [], terminating: false}]
- patch Job/j: {spec.suspend: true}
- keep Job/j: {status.active: 1, conditions: []}

replaced-while-the-manager-was-down:
- *two
- stop: manager
- delete Job/j
- create Job/j: {image: ok-2}
- start: manager
- expect Pod: [{image: ok-2}]

suspending-completes-a-work-queue:
- create Job/j: {spec.parallelism: 2}
- expect Job/j: {status.ready: 2}
- {report Pod: exit-0, first: 1}
- expect Job/j: {status.succeeded: 1}
- patch Job/j: {spec.suspend: true}
- expect Job/j: {status.failed: 0, conditions: [{type: SuccessCriteriaMet}, {type: Complete}]}

an-unscheduled-pod-is-deleted:
- create Job/j: {pod.schedulerName: none, spec: {podReplacementPolicy: Failed, backoffLimit: 0}}
- delete Pod
- {expect Job/j: {status.failed: 1, conditions.Failed.reason: BackoffLimitExceeded}, within: 80}

its-namespace-is-deleted:
- *two
- delete Namespace/$ns
- {expect Pod: 0, within: 120}
- {expect Job: 0, within: 120}

the-limit-of-the-job-beats-that-of-an-index:
- create Job/j: {<<: *indexed, spec.backoffLimit: 0, spec.backoffLimitPerIndex: 1}
- *three-ready
- report Pod index=2: *long-ago
- expect Job/j: {status.failed: 3, conditions.Failed.reason: BackoffLimitExceeded}
