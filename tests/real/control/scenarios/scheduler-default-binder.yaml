the-event-and-the-condition:
- create Pod/p
- expect Pod/p: {node: shared, conditions.PodScheduled.status: "True"}
- events Pod/p: ["Normal Scheduled: Successfully assigned $ns/p to shared"]

a-pod-of-another-scheduler-is-left-alone:
- create Pod/p: {pod.schedulerName: nobody}
- keep Pod/p: {node: null, conditions: null}

a-refused-binding-is-reported-and-tried-again:
- deny pods/binding: CREATE
- create Pod/p
- expect Pod/p: {conditions.PodScheduled.reason: SchedulerError, refusal: 'running Bind plugin "DefaultBinder": *closed for today'}
- events Pod/p: ['Warning FailedScheduling: running Bind plugin "DefaultBinder": *closed for today']
- delete ValidatingAdmissionPolicyBinding/$ns
- expect Pod/p: {ready: true}

a-refused-binding-frees-the-node:
- nodes: {a: {cpu: 1}}
- deny pods/binding refused: CREATE
- create Pod/refused: {cpu: 1}
- expect Pod/refused: {refusal: "*closed for today"}
- create Pod/p: {cpu: 1}
- expect Pod/p: {ready: true}

a-deleted-pod-that-a-finalizer-holds-gets-no-node:
- nodes: {a: {cpu: 1}}
- create Pod/p: {cpu: 2, finalizers: [example.com/hold]}
- expect Pod/p: {refusal: "*cpu*"}
- delete Pod/p
- nodes: [b]
- keep Pod/p: {node: null}

the-time-of-the-condition-stays:
- nodes: {a: {cpu: 1}}
- create Pod/p: {cpu: 2}
- keep Pod/p: {refusal: "*1 Insufficient cpu*"}
- set since: $(Pod/p conditions.PodScheduled.lastTransitionTime)
- nodes: {b: {cpu: 2, pods: 0}}
- expect Pod/p: {refusal: "*1 Too many pods*", conditions.PodScheduled.lastTransitionTime: $since}
