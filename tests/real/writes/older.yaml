# Further differences from a real server that is older than ours: Kubernetes has changed, in ways that we do
# not emulate. The entries are like those of accepted.yaml.

# -- Changes of 1.35 and 1.36.

- why: These fields are newer.
  where: (Node|CSIDriver) warning
  real: unknown field .*(declaredFeatures|serviceAccountTokenInSecrets).*
  ours: none
- why: These two have since been deprecated.
  where: Service warning
  real: none
  ours: (spec.externalIPs is deprecated[^,]*|, |spec.trafficDistribution)+
- why: The table has lost this column.
  where: ServiceAccount column.Secrets
  real: \d+
  ours: <absent>
  example: {kind: v1/ServiceAccount}
- why: The table has gained the architecture.
  where: Node column.Kernel-Version
  real: .+
  ours: .+ \(.+\)
  example: {kind: v1/Node, object: {status: {nodeInfo: {architecture: arm64}}}}
- why: A device's counters are now in another slice.
  where: ResourceSlice code
  real: 422 (spec.devices\[\d+\].consumesCounters\[\d+\].counterSet Invalid(, )?)+
  ours: 20[01]
  example:
    kind: resource.k8s.io/v1/ResourceSlice
    object:
      spec:
        <<: &pool {driver: one, allNodes: true, pool: {name: one, resourceSliceCount: 1}}
        devices: [{name: one, consumesCounters: [{counterSet: one, counters: {one: {value: 1}}}]}]
- why: A slice now has either devices or counters.
  where: ResourceSlice code
  real: 20[01]
  ours: 422 spec Invalid
  input: sharedCounters
  example:
    kind: resource.k8s.io/v1/ResourceSlice
    object:
      spec:
        <<: *pool
        devices: [{name: one}]
        sharedCounters: [{name: one, counters: {one: {value: 1}}}]
- why: A missing name is no longer reported as malformed too.
  where: (Pod|PersistentVolume|ResourceSlice) cause
  real: \S+\.(csi.driver|counterSet) Invalid
  ours: none
- why: A missing handler is now reported as missing.
  where: RuntimeClass cause
  real: handler Invalid
  ours: handler Required
- why: A missing maximum is now reported as missing.
  where: HorizontalPodAutoscaler cause
  real: none
  ours: spec.maxReplicas Required
- why: A changed start is no longer reported as missing.
  where: Job cause
  real: status.startTime Required
  ours: status.startTime Invalid
- why: The cause no longer names the field beside the invalid one.
  where: Pod cause
  real: status.resourceClaimStatuses\[0\].name Invalid
  ours: status.resourceClaimStatuses\[0\].resourceClaimName Invalid
- why: A bound pod can no longer be nominated.
  where: Pod code
  real: 200
  ours: 422 status.nominatedNodeName Forbidden
  example:
    kind: v1/Pod
    object: {spec: {nodeName: one, containers: [{name: one, image: one}]}}
    transitions: [{via: status, status.nominatedNodeName: two}]
- why: A pod with resources of its own can now be resized. 1.34 refuses that, or ignores a change of them.
  where: Pod code
  real: 200|422 \[\] Forbidden
  ours: 200|422 .*
  input: '"spec": \{"resources"(.*\n)+\w+ resize .*$'
  example:
    kind: v1/Pod
    object: {spec: {resources: {requests: {cpu: 1}}, containers: [{name: one, image: one}]}}
    transitions: [{via: resize}]

# -- Changes of 1.37.

- why: The amounts of a range can no longer be negative.
  where: ResourceSlice (code|cause)
  real: 20[01]|none
  ours: (422 )?(\S+\.validRange\.(min|step) Invalid(, )?)+
  input: (min|step)\W+-\d
- why: They must also fit into 64 bits, and a step cannot be zero. 1.34 reads 2^64 as zero, and divides by it.
  where: ResourceSlice code
  real: 201|599 no response
  ours: 422 (\S+\.validRange\.(default|min|max|step) Invalid(, )?)+
  input: (min|max|step)\W+18446744073709551616|step\W+0\b
- why: A key of this map is no longer a part of the path.
  where: ResourceSlice cause
  real: \S+\.counters\[\w+\] Invalid
  ours: \S+\.counters Invalid
- why: Capitals in a driver's name now get a warning.
  where: ResourceSlice warning
  real: none
  ours: (\w+, )*spec.driver
- why: The field is now reported as immutable.
  where: Node cause
  real: spec.providerID Forbidden
  ours: spec.providerID Invalid
- why: The cause now names the immutable field.
  where: StatefulSet cause
  real: spec Forbidden
  ours: (spec\.\w+ Invalid(, )?)+
- why: The cause now has the field's real path.
  where: Pod cause
  real: spec.securityContext.shareProcessNamespace Invalid
  ours: spec.shareProcessNamespace Invalid
- why: A missing type is now reported as missing.
  where: PriorityLevelConfiguration cause
  real: \S+\.type NotSupported
  ours: \S+\.type Required
- why: A container can now report a UID of 32 bits.
  where: Pod code
  real: 422 \S+\.user.linux.uid Invalid
  ours: 200
- why: A CSINode now has a status.
  where: CSINode status
  real: <absent>
  ours: "{}"
- why: The metadata of a Scale is no longer validated.
  where: \w+ code
  real: 422 (metadata\.\S+ \w+(, )?)+
  ours: 200
  input: scale .*metadata.*$
  example:
    kind: v1/ReplicationController
    object: {spec: {template: {metadata: {labels: {app: one}}, spec: {containers: [{name: one, image: one}]}}}}
    transitions: [{via: scale, metadata.labels: {a b: one}}]
- why: The cause now names the default that is below the minimum.
  where: ResourceSlice cause
  real: \S+\.validRange\.min Invalid
  ours: \S+\.validRange\.default Invalid
- why: This field is newer.
  where: HorizontalPodAutoscaler code
  real: 200
  ours: 422 status.conditions\[\d+\].observedGeneration Invalid
- why: An update no longer validates the generated labels.
  where: Job cause
  real: (spec.template.metadata.labels\[\S+\] Invalid(, )?)+
  ours: none
