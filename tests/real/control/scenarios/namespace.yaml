.doomed: &doomed
- create Namespace/$ns-x
- expect ServiceAccount/default: 2

deletes-all-content:
- *doomed
- create Deployment/web: {namespace: $ns-x}
- create Service/web: {namespace: $ns-x}
- create PersistentVolumeClaim/c: {namespace: $ns-x}
- expect Pod: {ready: true}
- delete Namespace/$ns-x
- {expect Namespace/$ns-x: null, within: 90}
- expect Pod: 0
- expect Deployment: 0
- expect Service: 0
- expect PersistentVolumeClaim: 0

a-finalizer-of-the-content-is-named:
- *doomed
- create ConfigMap/held: {namespace: $ns-x, finalizers: [example.com/hold]}
- delete Namespace/$ns-x
- expect Namespace/$ns-x:
    phase: Terminating
    conditions.NamespaceContentRemaining: {status: "True", reason: SomeResourcesRemain, message: "Some resources are remaining: configmaps. has 1 resource instances"}
    conditions.NamespaceFinalizersRemaining.message: "Some content in the namespace has finalizers remaining: example.com/hold in 1 resource instances"
    conditions.NamespaceDeletionContentFailure: {status: "False", reason: ContentDeleted}
    conditions.NamespaceDeletionDiscoveryFailure: {reason: ResourcesDiscovered}
  within: 90
- patch ConfigMap/held: {finalizers: null}
- {expect Namespace/$ns-x: null, within: 90}

pods-go-before-everything-else:
- *doomed
- create Secret/s: {namespace: $ns-x}
- create Pod/p: {namespace: $ns-x, labels.slow: "1", pod.terminationGracePeriodSeconds: 4}
- expect Pod/p: {ready: true}
- delete Namespace/$ns-x
- {expect Pod/p: {terminating: true}, within: 90}
- keep Secret/s: 1
- delete Pod/p: {gracePeriodSeconds: 0}
- {expect Namespace/$ns-x: null, within: 90}

another-finalizer-of-the-namespace-stays:
- create Namespace/$ns-x: {spec.finalizers: [example.com/hold, kubernetes]}
- delete Namespace/$ns-x
- {expect Namespace/$ns-x: {spec.finalizers: [example.com/hold], conditions.NamespaceContentRemaining.reason: ContentRemoved}, within: 90}
- finalize Namespace/$ns-x: []
- expect Namespace/$ns-x: null

content-that-admission-protects:
- create Secret/s
- create Role/r
- deny secrets: DELETE
- delete Namespace/$ns
- expect Namespace/$ns: {conditions.NamespaceDeletionContentFailure.message: "Failed to delete all resource types, 1 remaining: *closed for today"}
  within: 90
- expect Role: 0
- delete ValidatingAdmissionPolicyBinding/$ns
- {expect Secret: 0, within: 90}

deleted-while-the-manager-was-down:
- *doomed
- stop: manager
- delete Namespace/$ns-x
- start: manager
- {expect Namespace/$ns-x: null, within: 90}
