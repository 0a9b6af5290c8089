.pair: &pair
- create ConfigMap/parent
- create Secret/child: {owner: ConfigMap/parent}
- keep Secret: 1
.hold: &hold {finalizers: [example.com/hold]}

background:
- *pair
- create Secret/grandchild: {owner: Secret/child}
- delete ConfigMap/parent
- order ConfigMap,Secret: [gone parent, gone child, gone grandchild]

foreground:
- *pair
- create Secret/grandchild: {owner: Secret/child}
- keep Secret: 2
- delete ConfigMap/parent: Foreground
- order ConfigMap,Secret: [delete parent, delete child, delete grandchild, gone grandchild, gone child, gone parent]

orphan:
- *pair
- delete ConfigMap/parent: Orphan
- expect ConfigMap/parent: null
- keep Secret: [{owners: []}]

foreground-without-dependents:
- create ConfigMap/parent
- delete ConfigMap/parent: Foreground
- expect ConfigMap/parent: null

a-blocking-dependent-holds-its-owner-until-it-unblocks:
- *pair
- patch Secret/child: *hold
- delete ConfigMap/parent: Foreground
- expect Secret/child: {terminating: true}
- keep ConfigMap/parent: {finalizers: [foregroundDeletion]}
- patch Secret/child: {metadata.ownerReferences.0.blockOwnerDeletion: false}
- expect ConfigMap/parent: null

a-blocking-dependent-holds-its-owner-until-it-leaves:
- *pair
- patch Secret/child: *hold
- delete ConfigMap/parent: Foreground
- expect Secret/child: {terminating: true}
- patch Secret/child: {owners: []}
- expect ConfigMap/parent: null

a-dependent-that-does-not-block:
- create ConfigMap/parent
- create Secret/child: {<<: *hold, owners: [ConfigMap/parent]}
- delete ConfigMap/parent: Foreground
- expect ConfigMap/parent: null
- expect Secret/child: {terminating: true}

a-late-dependent-of-a-waiting-owner:
  differs: The real collector does not notice it. Ours deletes it, so that the owner does not wait for ever.
  steps:
  - *pair
  - patch Secret/child: *hold
  - delete ConfigMap/parent: Foreground
  - keep Secret/child: {terminating: true}
  - create Secret/late: {owner: ConfigMap/parent}
  - {keep Secret/late: 0, side: ours}
  - {keep Secret/late: 1, side: real}

a-second-owner-keeps-the-dependent:
- create ConfigMap/a
- create ConfigMap/b
- create Secret/child: {owners: [ConfigMap/a, ConfigMap/b]}
- delete ConfigMap/a
- keep Secret: [{owners: [ConfigMap/b]}]
- delete ConfigMap/b
- expect Secret: 0

a-second-owner-frees-a-foreground-deletion:
- create ConfigMap/a
- create ConfigMap/b
- create Secret/child: {owner: ConfigMap/a, owners: [ConfigMap/b]}
- delete ConfigMap/a: Foreground
- expect ConfigMap/a: null
- keep Secret: [{owners: [ConfigMap/b], terminating: false}]

an-owner-with-a-finalizer-keeps-its-dependents:
- *pair
- patch ConfigMap/parent: *hold
- delete ConfigMap/parent
- keep Secret: [{terminating: false}]
- patch ConfigMap/parent: {finalizers: null}
- expect Secret: 0

a-second-deletion-changes-the-policy:
- *pair
- patch ConfigMap/parent: *hold
- delete ConfigMap/parent
- delete ConfigMap/parent: Orphan
- expect Secret: [{owners: []}]
- expect ConfigMap/parent: {finalizers: [example.com/hold]}

the-finalizer-of-a-dependent-chooses-its-policy:
- create ConfigMap/parent
- create Secret/child: {owner: ConfigMap/parent, finalizers: [orphan]}
- create Secret/grandchild: {owner: Secret/child}
- keep Secret: 2
- delete ConfigMap/parent
- keep Secret: [{name: grandchild, owners: []}]

a-cycle-in-the-foreground:
- *pair
- patch ConfigMap/parent: {owner: Secret/child}
- keep Secret: 1
- delete ConfigMap/parent: Foreground
- expect ConfigMap/parent: null
- expect Secret: 0

a-cycle-in-the-background:
- *pair
- patch ConfigMap/parent: {owner: Secret/child}
- keep Secret: 1
- delete ConfigMap/parent
- expect Secret: 0

an-owner-that-never-existed:
- create Secret/child: {metadata.ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: none, uid: $ns-none}]}
- expect Secret: 0

an-owner-with-another-uid:
- *pair
- patch Secret/child: {metadata.ownerReferences.0.uid: $ns-other}
- expect Secret: 0

a-wrong-name-harms-no-other-dependent:
- *pair
- create Secret/wrong: {metadata.ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: other, uid: $(ConfigMap/parent uid)}]}
- keep Secret: [child]
- expect Event reason=OwnerRefInvalidNamespace: 0

an-owner-of-an-unknown-kind:
- create Secret/child: {metadata.ownerReferences: [{apiVersion: none.example.com/v1, kind: Thing, name: t, uid: $ns-t}]}
- keep Secret: [{terminating: false}]

an-owner-in-a-version-that-is-not-served:
  differs: The real collector cannot look such an owner up, and keeps the dependent for ever. Ours asks in the served version.
  steps:
  - create Secret/child: {metadata.ownerReferences: [{apiVersion: apps/v1beta2, kind: Deployment, name: d, uid: $ns-d}]}
  - {keep Secret: 0, side: ours}
  - {keep Secret: 1, side: real}

an-owner-in-another-namespace:
- *pair
- create Namespace/$ns-b
- create Secret/far: {namespace: $ns-b, owner: ConfigMap/parent}
- keep Secret: [child]
- events Secret/far: ['Warning OwnerRefInvalidNamespace: ownerRef [v1/ConfigMap, namespace: $ns-b, name: parent, uid: *] does not exist in namespace "$ns-b"']

a-cluster-scoped-dependent-of-a-namespaced-owner:
- *pair
- create ClusterRole/$ns: {owner: ConfigMap/parent}
- events ClusterRole/$ns: ['Warning OwnerRefInvalidNamespace: ownerRef [v1/ConfigMap, namespace: , name: parent, uid: *] does not exist in namespace ""']
- delete ConfigMap/parent
- expect Secret: 0
- keep ClusterRole/$ns: {terminating: false}

a-cluster-scoped-owner:
- create ClusterRole/$ns
- create Secret/child: {owner: ClusterRole/$ns}
- create ClusterRole/$ns-child: {owner: ClusterRole/$ns}
- delete ClusterRole/$ns
- expect Secret: 0
- expect ClusterRole: 0

a-custom-owner:
- create CustomResourceDefinition/things.$ns.example.com:
    spec: {group: $ns.example.com, scope: Namespaced, names: {kind: Thing, plural: things}}
    spec.versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
- create Thing.$ns.example.com/a
- create Thing.$ns.example.com/b
- create Secret/a: {owner: Thing.$ns.example.com/a}
- create Secret/b: {owner: Thing.$ns.example.com/b}
- delete Thing.$ns.example.com/a: Orphan
- {expect Thing.$ns.example.com: [b], within: 120}
- delete CustomResourceDefinition/things.$ns.example.com
- keep Secret: [{name: a, owners: []}]

a-pod-gets-its-grace-period:
- create ConfigMap/parent
- create Pod/p: {owner: ConfigMap/parent, labels.slow: "", pod.terminationGracePeriodSeconds: 77}
- expect Pod/p: {ready: true}
- delete ConfigMap/parent
- expect Pod/p: {metadata.deletionGracePeriodSeconds: 77}

deletions-while-the-manager-is-down:
- *pair
- create ConfigMap/b
- create ConfigMap/c
- create Secret/b: {owner: ConfigMap/b}
- create Secret/c: {owner: ConfigMap/c}
- stop: manager
- delete ConfigMap/parent
- delete ConfigMap/b: Foreground
- delete ConfigMap/c: Orphan
- create ConfigMap/parent
- start: manager
- expect ConfigMap terminating=true: 0
- expect Secret: [{name: c, owners: []}]
