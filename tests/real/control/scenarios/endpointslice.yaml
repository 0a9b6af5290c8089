.web: &web {labels.app: web}
.zones: &zones
- nodes: {a: {labels.topology.kubernetes.io/zone: one}, b: {labels.topology.kubernetes.io/zone: two}}

a-service-without-pods-has-an-empty-slice:
- create Service/web: {labels: {team: red, kubernetes.io/service-name: wrong}}
- keep EndpointSlice:
    count: 1
    owner: Service/web
    addressType: IPv4
    endpoints: []
    ports: []
    labels: {team: red, kubernetes.io/service-name: web, endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io}

the-three-conditions:
- create Service/web
- create Pod/a: *web
- create Pod/b: {<<: *web, image: unready}
- create Pod/c: {<<: *web, labels.slow: "1"}
- create Pod/done: {<<: *web, image: exit-1}
- expect Pod/c: {ready: true}
- delete Pod/c
- expect EndpointSlice:
    members: ["a ~b ~c @80"]
    endpoints.a.conditions: {ready: true, serving: true, terminating: "false"}
    endpoints.b.conditions: {ready: "false", serving: "false", terminating: "false"}
    endpoints.c.conditions: {ready: "false", serving: true, terminating: true}

published-unready-pods-are-ready-but-not-serving:
- create Service/web: {spec.publishNotReadyAddresses: true}
- create Pod/a: {<<: *web, image: unready}
- expect EndpointSlice: {endpoints.a.conditions: {ready: true, serving: "false"}}

a-slice-for-each-set-of-ports:
- create Service/web: {spec.ports: [{port: 1, targetPort: http}]}
- create Pod/a: {<<: *web, pod.containers.0.ports: [{name: http, containerPort: 10}]}
- create Pod/b: {<<: *web, pod.containers.0.ports: [{name: http, containerPort: 20}]}
- create Pod/none: *web
- expect EndpointSlice: [{members: ["a @10"]}, {members: ["b @20"]}, {members: ["none @"]}]
- delete Pod
- expect EndpointSlice: [{members: []}]

a-changed-port-keeps-the-slice:
- create Service/web
- create Pod/a: *web
- expect EndpointSlice: [{members: ["a @80"]}]
- set old: $(EndpointSlice uid)
- patch Service/web: {spec.ports: [{port: 81}]}
- expect EndpointSlice: [{members: ["a @81"], uid: $old}]

a-deleted-or-edited-slice-is-repaired:
- create Service/web
- create Pod/a: *web
- expect EndpointSlice: [{members: ["a @80"]}]
- patch EndpointSlice: {endpoints: []}
- expect EndpointSlice: [{members: ["a @80"]}]
- delete EndpointSlice
- expect EndpointSlice: [{members: ["a @80"]}]

a-slice-of-another-manager-is-left-alone:
- create EndpointSlice/mine: {labels: {kubernetes.io/service-name: web, endpointslice.kubernetes.io/managed-by: me}, addressType: IPv4, endpoints: [{addresses: [192.0.2.1]}]}
- create Service/web
- keep EndpointSlice: [{name: mine, members: ["*192.0.2.1 @"]}, {owner: Service/web}]

a-terminating-service-follows-its-pods:
- create Service/web: {finalizers: [example.com/balancer]}
- create Pod/old: *web
- expect EndpointSlice: {members: ["old @80"]}
- delete Service/web
- create Pod/new: *web
- delete Pod/old
- expect EndpointSlice: {members: ["new @80"]}
- patch Service/web: {finalizers: null}
- expect EndpointSlice: 0

a-new-service-replaces-the-orphans-of-the-old-one:
- create Service/web
- create Pod/a: *web
- expect EndpointSlice: [{members: ["a @80"]}]
- delete Service/web: Orphan
- expect Service: 0
- create Service/web
- expect EndpointSlice: [{members: ["a @80"], owner: Service/web}]

a-service-deleted-in-the-foreground-goes:
- create Service/web
- expect EndpointSlice: 1
- delete Service/web: Foreground
- expect Service: 0
- expect EndpointSlice: 0

without-its-selector-a-service-keeps-its-slice:
- create Service/web
- create Pod/a: *web
- expect EndpointSlice: [{members: ["a @80"]}]
- patch Service/web: {spec.selector: null}
- keep EndpointSlice owner=Service/web: [{members: ["a @80"]}]

a-pod-whose-node-does-not-exist-is-left-out:
- create Pod/lost: {<<: *web, node: $ns-nowhere}
- report Pod/lost: ok
- create Pod/a: *web
- create Service/web
- create Service/all: {spec: {selector: {app: web}, publishNotReadyAddresses: true}}
- expect EndpointSlice: [{members: ["a @80"]}, {owner: Service/all, members: ["a lost @80"]}]

host-names-nodes-and-zones:
- *zones
- create Service/web: {spec.clusterIP: None}
- create Pod/a: {<<: *web, node: $ns-a, pod: {hostname: first, subdomain: web}}
- expect EndpointSlice: {labels.service.kubernetes.io/headless: "*", endpoints.a: {hostname: first, nodeName: $ns-a, zone: one, hints: null}}

traffic-distribution:
- *zones
- create Service/web: {spec.trafficDistribution: PreferClose}
- create Pod/a: {<<: *web, node: $ns-a}
- create Pod/b: {<<: *web, node: $ns-b, image: unready}
- expect EndpointSlice: {members: ["a ~b @80"], hinted: [one]}
- patch Service/web: {spec.trafficDistribution: PreferSameNode}
- expect EndpointSlice: {hinted: [one], endpoints.a.hints.forNodes: [{name: $ns-a}]}
- patch Service/web: {spec.trafficDistribution: null}
- expect EndpointSlice: {endpoints.a.hints: null}

topology-aware-routing:
  alone: true
  steps:
  - *zones
  - create ReplicaSet/web: {spec.replicas: 4, node: $ns-a}
  - expect Pod ready=true: 4
  - create Service/web: {annotations.service.kubernetes.io/topology-mode: Auto}
  - expect EndpointSlice: {hinted: [one, one, two, two]}
  - patch ReplicaSet/web: {spec.replicas: 3}
  - expect EndpointSlice: {hinted: [], endpoints: [{}, {}, {}]}

the-time-of-the-last-change:
- create Service/web
- expect EndpointSlice: {annotations.endpoints.kubernetes.io/last-change-trigger-time: "20*"}
- expect Endpoints: {annotations.endpoints.kubernetes.io/last-change-trigger-time: "20*"}

a-refused-write-is-reported:
- deny endpointslices: CREATE
- create Service/web
- events Service/web: ["Warning FailedToUpdateEndpointSlices: Error updating Endpoint Slices for Service $ns/web: *closed for today"]
- delete ValidatingAdmissionPolicyBinding/$ns
- expect EndpointSlice: 1
