# A finalizer keeps the pod, so that its last status can be seen.
.held: &held {finalizers: [example.com/hold]}
.release: &release {patch Pod: {finalizers: null}}
.out-of-service: &out-of-service {spec.taints: [{key: node.kubernetes.io/out-of-service, value: nodeshutdown, effect: NoExecute}]}

pods-of-a-deleted-node:
- nodes: [a]
- create Pod/running: *held
- create Pod/done: {<<: *held, image: exit-0}
- expect Pod: [{ready: true}, {phase: Succeeded}]
- delete Node/$ns-a
- after: 35
  within: 150
  expect Pod terminating=true:
  - {name: running, phase: Failed, conditions.DisruptionTarget: {status: "True", reason: DeletionByPodGC, message: "PodGC: node no longer exists"}}
  - {name: done, phase: Succeeded, conditions.DisruptionTarget: null}
- *release

a-node-that-comes-back-keeps-its-pods:
- create Pod/p: {node: $ns-a}
- {keep Pod: 1, for: 22}
- nodes: [a]
- {keep Pod: [{terminating: false, ready: true}], for: 45}

a-terminating-pod-without-a-node:
- create Pod/p: {<<: *held, pod.schedulerName: none}
- delete Pod/p
- {expect Pod/p: {phase: Failed, conditions.DisruptionTarget: null}, within: 80}
- *release

a-node-that-is-out-of-service:
- nodes: [a]
- create Pod/p: *held
- expect Pod/p: {ready: true}
- report Node/$ns-a: Unknown
- patch Node/$ns-a: *out-of-service
- {expect Pod/p: {phase: Failed, metadata.deletionGracePeriodSeconds: 0, terminating: true}, within: 80}
- *release

a-ready-node-is-not-out-of-service:
- nodes: [a]
- create Pod/p: {labels.slow: ""}
- expect Pod/p: {ready: true}
- patch Node/$ns-a: *out-of-service
- {keep Pod/p: {phase: Running, terminating: true}, for: 25}

a-lost-node-keeps-its-terminating-pod:
- nodes: [a]
- create Pod/p
- expect Pod/p: {ready: true}
- report Node/$ns-a: Unknown
- delete Pod/p
- {keep Pod/p: {phase: Running}, for: 25}

a-job-leaves-a-node-that-is-out-of-service:
- nodes: [a]
- create Job/j: {spec.podReplacementPolicy: Failed}
- expect Job/j: {status.ready: 1}
- nodes: [b]
- report Node/$ns-a: Unknown
- patch Node/$ns-a: *out-of-service
- {expect Pod: [{node: $ns-b}], within: 90}
- expect Job/j: {status.failed: 1}

a-refused-deletion-holds-up-no-other-pod:
- nodes: [a]
- create Pod/a
- create Pod/b
- expect Pod ready=true: 2
- report Node/$ns-a: Unknown
- delete Pod
- create ValidatingAdmissionPolicy/$ns:
    spec.matchConstraints: {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $ns}}, resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [pods], resourceNames: [a]}]}
    spec.validations: [{expression: "false"}]
- create ValidatingAdmissionPolicyBinding/$ns: {spec: {policyName: $ns, validationActions: [Deny]}}
- {keep Pod: 2, for: 4}
- patch Node/$ns-a: *out-of-service
- {expect Pod: [a], within: 80}

evicted-pods-go-before-old-ones:
  manager: [--terminated-pod-gc-threshold=2]
  steps:
  - create Pod/a: {image: exit-0}
  - keep Pod/a: {phase: Succeeded}
  - create Pod/b: {image: exit-0}
  - create Pod/running
  - create Pod/evicted: {image: idle, node: shared}
  - expect Pod phase=Succeeded: 2
  - stop: manager
  - status Pod/evicted: {status: {phase: Failed, reason: Evicted}}
  - start: manager
  - expect Pod: [a, b, running]
