.template: &template
- create ResourceClaimTemplate/t: {spec: {metadata: {labels: {team: red}}, spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu}}]}}}}
.pod: &pod {pod: {schedulerName: nobody, resourceClaims: [{name: gpu, resourceClaimTemplateName: t}]}}
.allocated: &allocated
- create ResourceClaim/c: {finalizers: [resource.kubernetes.io/delete-protection], spec.devices.requests: [{name: r, exactly: {deviceClassName: gpu}}]}
- status ResourceClaim/c: {status.allocation.devices.results: [{request: r, driver: example.com, pool: a, device: one}]}
- create Pod/p: {node: shared, pod.resourceClaims: [{name: gpu, resourceClaimName: c}]}
- expect ResourceClaim/c: {status.reservedFor: [{resource: pods, name: p}]}

a-claim-is-made-from-the-template:
- *template
- create Pod/p: *pod
- expect ResourceClaim: [{name: p-gpu-*, owner: Pod/p, labels.team: red, annotations.resource.kubernetes.io/pod-claim-name: gpu}]
- expect Pod/p: {status.resourceClaimStatuses: [{name: gpu, resourceClaimName: $(ResourceClaim name)}]}
- delete Pod/p
- expect ResourceClaim: 0

the-template-comes-later:
- create Pod/p: *pod
- events Pod/p: ['Warning FailedResourceClaimCreation: PodResourceClaim gpu: resource claim template "t": *"t" not found']
- *template
- expect ResourceClaim: 1

a-finished-pod-loses-its-claim:
- *template
- create Pod/p: {<<: *pod, node: shared}
- expect Pod/p: {ready: true, status.resourceClaimStatuses: [{}]}
- report Pod/p: exit-0
- expect ResourceClaim: 0

a-deleted-pod-frees-the-devices:
- *allocated
- delete Pod/p
- expect ResourceClaim/c: {status.reservedFor: null, status.allocation: null, finalizers: null}

a-claim-in-use-stays:
- *allocated
- expect Pod/p: {ready: true}
- delete ResourceClaim/c
- keep ResourceClaim/c: {terminating: true}
- report Pod/p: exit-1
- expect ResourceClaim: 0
