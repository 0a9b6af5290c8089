# The differences from the real server that stay.
#
#   where, real, ours  patterns for the three lines that a difference prints
#   input              a pattern that the object or one of its writes must contain
#   example            an object and its transitions, as in objects.yaml, that show the difference
#                      With `deleted`, the object is then deleted.
#
# The test fails if neither an example nor a row of the validation tables needs an entry.

# -- Accidents of Go. No client can want them.

- why: Go tells an empty list or map from an absent one, and refuses some that it would not even store.
  where: \w+ code
  real: 422 \S+\.(claims|ports|resizePolicy|resources|ownerReferences) Forbidden
  ours: 20[01]
  input: \[\]|<absent>
  example: {kind: v1/Pod, object: {spec: {resources: {claims: []}, containers: [{name: one, image: one}]}}}
- why: Empty resources of a pod mean the same as none, so a resize may add them.
  where: Pod code
  real: 422 spec Forbidden
  ours: 200
  input: resize ."spec.resources(\.\w+". "<absent>"|". \{\}).$
  example:
    kind: v1/Pod
    object: {spec: {containers: [{name: one, image: one}]}}
    transitions: [{via: resize, spec.resources: {}}]
- why: Go counts a change although what it stores stays the same.
  where: (EndpointSlice|NetworkPolicy|ResourceSlice|\w+WebhookConfiguration) metadata.generation
  real: \d+
  ours: \d+
  input: (deprecatedTopology|caBundle|skipNodeOperations|partitionTypeAttribute|compatibilityGroups|derivedAttributes|nodeAllocatableResources|\[\]|<absent>).*$
  example: {kind: networking.k8s.io/v1/NetworkPolicy, transitions: [{spec.egress: []}]}
- why: The zero time means that none is set, also where Go has a pointer to it.
  where: PersistentVolume status.lastPhaseTransitionTime
  real: <absent>
  ours: 0
  input: 0001-01-01.*$
  example:
    kind: v1/PersistentVolume
    object: {spec: &volume {accessModes: [ReadWriteOnce], capacity: {storage: 1}, hostPath: {path: /one}}}
    transitions: [{via: status, status.lastPhaseTransitionTime: "0001-01-01T00:00:00Z"}]
- why: A value that does not fit its type is the client's fault, also in an apply.
  where: \w+ code
  real: 500 failed to (convert new|create typed patch) object.*
  ours: 400 .*
  example: {kind: v1/Node, verb: apply, transitions: [{status.capacity.cpu: many}]}
- why: An apply need not fail on a stored item without its key, or on a repeated value inside an atomic list.
  where: (ServiceAccount|EndpointSlice) code
  real: 500 .*(omits all key fields|addresses. duplicate entries).*
  ours: 200|422 .*
  example:
    kind: discovery.k8s.io/v1/EndpointSlice
    object: {addressType: IPv4}
    verb: apply
    transitions: [{endpoints: [{addresses: [10.7.0.1, 10.7.0.1]}]}]
- why: A strategic patch need not fail on a stored item without its merge key, or on a list in a map.
  where: \w+ code
  real: 500 .*(does not contain declared merge key|data type is not struct).*
  ours: 200|422 .*
  example: {kind: v1/ServiceAccount, object: {secrets: [{}]}, verb: strategic, transitions: [{secrets: [{name: one}]}]}

# -- Oversights of Kubernetes.

- why: It forgets to count this source. A volume with two sources cannot be mounted.
  where: PersistentVolume code
  real: 201
  ours: 422 spec.flexVolume Forbidden
  example: {kind: v1/PersistentVolume, object: {spec: {<<: *volume, flexVolume: {driver: one}}}}
- why: It panics where a Service that prefers two families becomes headless.
  where: Service code
  real: 599 no response
  ours: 422 spec.clusterIPs\[0\] Invalid
  example:
    kind: v1/Service
    object: {spec: {ipFamilyPolicy: PreferDualStack, ports: [{port: 80}]}}
    transitions: [{spec.clusterIP: None}]
- why: It hides this field of an ExternalName Service, except in the response of `status`.
  where: Service spec.internalTrafficPolicy
  real: Cluster|Local
  ours: <absent>
  input: ExternalName
  example:
    kind: v1/Service
    object: {spec: {type: ExternalName, externalName: one.invalid, internalTrafficPolicy: Local}}
    transitions: [{via: status}]
- why: It leaves a namespace without finalizers terminating, and nothing removes it. We delete it at once.
  where: Namespace (details|kind|spec|status|metadata\.\w+)
  real: .+
  ours: .+
  input: finalize .*(<absent>|\[\])(.*\n)+delete$
  example: {kind: v1/Namespace, transitions: [{via: finalize, spec.finalizers: null}], deleted: true}
- why: It prints Go's struct. We print the selector, as in every other table.
  where: ValidatingAdmissionPolicyBinding column.ParamRef
  real: "&LabelSelector.*"
  ours: "[^&]+"
  example:
    kind: admissionregistration.k8s.io/v1/ValidatingAdmissionPolicyBinding
    object: {spec: {policyName: one, validationActions: [Deny], paramRef: {selector: {}, parameterNotFoundAction: Deny}}}
- why: It invents a name for this kind alone. The schema asks for `name` or `generateName`.
  where: LimitRange code
  real: 201
  ours: 422 metadata.name Required
  example: {kind: v1/LimitRange, object: {metadata: {}}}

# -- Our choices.

- why: Our scheduler lacks the features of these fields, so a write warns of them (docs/devices.md).
  where: ResourceSlice warning
  real: none
  ours: ((bindingConditions|bindsToNode|sharedCounters|consumesCounters|perDeviceNodeSelection|allowMultipleAllocations)(, )?)+
- why: The same holds for these fields of a claim.
  where: ResourceClaim(Template)? warning
  real: none
  ours: ((capacity|distinctAttribute)(, )?)+
  example:
    kind: resource.k8s.io/v1/ResourceClaim
    object:
      spec:
        devices:
          requests: [{name: one, exactly: {deviceClassName: one}}]
          constraints: [{distinctAttribute: one.invalid/index}]
- why: We lack the gate DRAFractionalCapacityRange, so a range has whole numbers.
  where: ResourceSlice code
  real: 20[01]
  ours: 422 (\S+\.validRange\.(min|max|step) Invalid(, )?)+
  input: (min|max|step)\W+(\d+[mun]|\d*\.\d+)"
- why: This annotation is deprecated, even if the field says the same.
  where: Pod warning
  real: none
  ours: metadata.annotations\[container.apparmor.security.beta.kubernetes.io/\w+\]
- why: These annotations stand for fields of versions that we never served, so any text is harmless.
  where: (Deployment|DaemonSet) code
  real: (400|500) .*ParseInt.*|422 spec.rollback.version Invalid
  ours: 20[01]
  example:
    kind: apps/v1/Deployment
    object:
      metadata: {name: one, annotations: {deprecated.deployment.rollback.to: never}}
      spec:
        selector: {matchLabels: {app: one}}
        template: {metadata: {labels: {app: one}}, spec: {containers: [{name: one, image: one}]}}
- why: Absent means false. A new default would change the templates of stored workloads, and restart their pods.
  where: \w+ \S+\.fileKeyRef\.optional
  real: "False"
  ours: <absent>
  example:
    kind: v1/Pod
    object:
      spec:
        volumes: [{name: one}]
        containers: [{name: one, image: one, env: [{name: A, valueFrom: {fileKeyRef: {volumeName: one, path: a, key: A}}}]}]
- why: Only people read this path, and our API server writes it itself.
  where: ValidatingAdmissionPolicy code
  real: 422 status.typeChecking.expressionWarnings\[0\].fieldRef Invalid
  ours: 200
  example:
    kind: admissionregistration.k8s.io/v1/ValidatingAdmissionPolicy
    object:
      spec:
        validations: [{expression: "true"}]
        matchConstraints: {resourceRules: [{apiGroups: [one], apiVersions: [v1], resources: [ones], operations: [UPDATE]}]}
    transitions: [{via: status, status.typeChecking.expressionWarnings: [{fieldRef: "*", warning: one}]}]
- why: These subresources own only what they can change, so they keep no other field from being pruned.
  where: Pod (spec|status|metadata)\..*
  real: .+
  ours: <absent>
  input: apply (resize|ephemeralcontainers)(.*\n)+apply.*$
  example:
    kind: v1/Pod
    object: {spec: {containers: [{name: one, image: one}]}}
    verb: apply
    transitions: [{via: status}, {via: resize}, {via: status, status: {}}]
