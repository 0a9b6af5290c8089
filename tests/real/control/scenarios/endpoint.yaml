.web: &web {labels.app: web}
.named: &named {spec.ports: [{name: a, port: 1, targetPort: a}, {name: b, port: 2, targetPort: b}]}

ready-and-unready-pods:
- create Service/web: {labels.team: red, annotations.note: x}
- create Pod/a: *web
- create Pod/b: {<<: *web, image: unready}
- create Pod/pending: {<<: *web, image: pending}
- create Pod/done: {<<: *web, image: exit-0}
- create Pod/other
- keep Endpoints/web: {members: ["a ~b @80"]}
- expect Endpoints/web:
    labels: {team: red, endpoints.kubernetes.io/managed-by: endpoint-controller, service.kubernetes.io/headless: null}
    annotations.note: null
    subsets.0.addresses.a: {nodeName: shared, ip: $(Pod/a status.podIP), targetRef: {kind: Pod, uid: $(Pod/a uid)}}

a-terminating-pod-is-left-out-unless-unready-ones-are-published:
- create Service/web
- create Service/all: {spec: {selector: {app: web}, publishNotReadyAddresses: true}}
- create Pod/a: {<<: *web, labels.slow: "1", image: unready}
- expect Endpoints: [{members: ["~a @80"]}, {name: all, members: ["a @80"]}]
- delete Pod/a
- keep Endpoints: [{members: []}, {name: all, members: ["a @80"]}]

the-old-annotation-publishes-nothing:
- create Service/web: {annotations.service.alpha.kubernetes.io/tolerate-unready-endpoints: "true"}
- create Pod/a: {<<: *web, image: unready}
- expect Endpoints/web: {members: ["~a @80"]}

ports-with-the-same-pods-share-a-subset:
- create Service/web: *named
- create Pod/both: {<<: *web, pod.containers.0.ports: [{name: a, containerPort: 10}, {name: b, containerPort: 20}]}
- create Pod/one: {<<: *web, pod.containers.0.ports: [{name: a, containerPort: 10}, {name: b, containerPort: 20, protocol: UDP}]}
- create Pod/none: *web
- keep Endpoints/web: {members: ["both @20", "both one @10"]}

a-sidecar-has-named-ports-and-an-init-container-has-not:
- create Service/web: *named
- create Pod/p:
    labels.app: web
    pod.initContainers: [{name: i, image: ok, ports: [{name: a, containerPort: 10}]}, {name: s, image: ok, restartPolicy: Always, ports: [{name: b, containerPort: 20}]}]
- expect Endpoints/web: {members: ["p @20"]}

headless-services:
- create Service/web: {spec: {clusterIP: None, ports: null}}
- create Service/named: {<<: *named, spec: {clusterIP: None, selector: {app: web}}}
- create Pod/a: {<<: *web, pod: {hostname: one, subdomain: web}}
- create Pod/b: {<<: *web, pod: {hostname: two, subdomain: other}}
- expect Endpoints/web: {members: ["a b @"], labels.service.kubernetes.io/headless: "*", subsets.0.addresses: {a: {hostname: one}, b: {hostname: null}}}
- keep Endpoints/named: {members: []}

labels-and-selectors-change:
- create Service/web
- create Pod/a: *web
- create Pod/b: {labels.app: other}
- expect Endpoints/web: {members: ["a @80"]}
- patch Service/web: {spec.selector.app: other, labels.team: red, spec.ports: [{port: 80, targetPort: 8080, appProtocol: http}]}
- expect Endpoints/web: {members: ["b @8080"], labels.team: red, subsets.0.ports.0.appProtocol: http}
- patch Pod/b: *web
- expect Endpoints/web: {members: []}

deleted-endpoints-come-back-until-the-service-goes:
- create Service/web
- set old: $(Endpoints/web uid)
- delete Endpoints/web
- expect Endpoints/web: {uid: "!$old"}
- delete Service/web
- expect Endpoints/web: null

manual-endpoints-stay-until-their-service-goes:
- create Endpoints/web: {subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 80}]}]}
- keep Endpoints/web: 1
- create Service/web: {spec.selector: null}
- keep Endpoints/web: {members: ["192.0.2.1 @80"]}
- delete Service/web
- expect Endpoints/web: null

existing-endpoints-are-taken-over:
- create Endpoints/web: {labels.old: x, annotations.note: x, subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 80}]}]}
- create Service/web
- expect Endpoints/web: {members: [], labels.old: null, annotations.note: x}

an-external-name-has-none:
- create Service/web: {spec: {type: ExternalName, externalName: example.com}}
- create Pod/a: *web
- expect Pod/a: {ready: true}
- keep Endpoints: 0
- expect EndpointSlice: 0

a-refused-write-is-reported:
- deny endpoints: CREATE
- create Service/web
- events Endpoints/web: ["Warning FailedToCreateEndpoint: Failed to create endpoint for service $ns/web: *closed for today"]
- delete ValidatingAdmissionPolicyBinding/$ns
- expect Endpoints/web: 1

a-service-that-was-deleted-while-the-manager-was-down:
- create Service/web
- expect Endpoints/web: 1
- stop: manager
- delete Service/web
- start: manager
- expect Endpoints/web: null
