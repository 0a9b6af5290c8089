.service: &service
- create Service/web: {spec.selector: null}
.one: &one {subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 80}]}]}

addresses-labels-and-annotations-are-copied:
- *service
- create Endpoints/web:
    labels: {team: red, service.kubernetes.io/headless: ""}
    annotations: {note: x, kubectl.kubernetes.io/last-applied-configuration: "{}"}
    subsets: [{addresses: [{ip: 192.0.2.1, hostname: one, nodeName: a}], notReadyAddresses: [{ip: 192.0.2.2}], ports: [{port: 80}]}]
- expect EndpointSlice:
    count: 1
    owner: Endpoints/web
    members: ["192.0.2.1 ~192.0.2.2 @80"]
    labels: {team: red, service.kubernetes.io/headless: "*", endpointslice.kubernetes.io/managed-by: endpointslicemirroring-controller.k8s.io}
    annotations: {note: x, kubectl.kubernetes.io/last-applied-configuration: null}
- expect EndpointSlice: {endpoints: {192.0.2.1: {hostname: one, nodeName: a}}}

families-and-ports-have-slices-of-their-own:
- *service
- create Endpoints/web:
    subsets:
    - {addresses: [{ip: 192.0.2.1}, {ip: "2001:db8::1"}], ports: [{port: 80}]}
    - {addresses: [{ip: 192.0.2.1}, {ip: 192.0.2.2}], ports: [{port: 80}]}
    - {addresses: [{ip: 192.0.2.3}], ports: [{port: 81}]}
- expect EndpointSlice: [{members: ["192.0.2.1 192.0.2.2 @80"]}, {addressType: IPv6}, {members: ["192.0.2.3 @81"]}]

changes-are-followed:
- *service
- create Endpoints/web: *one
- expect EndpointSlice: 1
- patch Endpoints/web: {subsets.0.addresses: [{ip: 192.0.2.9}]}
- expect EndpointSlice: [{members: ["192.0.2.9 @80"]}]
- patch Endpoints/web: {subsets: null}
- expect EndpointSlice: 0

skip-mirror:
- *service
- create Endpoints/web: *one
- expect EndpointSlice: 1
- patch Endpoints/web: {labels.endpointslice.kubernetes.io/skip-mirror: "true"}
- expect EndpointSlice: 0

it-needs-a-service-without-a-selector:
- create Endpoints/web: *one
- keep EndpointSlice: 0
- *service
- expect EndpointSlice: [{owner: Endpoints/web}]
- patch Service/web: {spec.selector.app: web}
- expect EndpointSlice: [{owner: Service/web}]

a-deleted-slice-comes-back-until-the-endpoints-go:
- *service
- create Endpoints/web: *one
- delete EndpointSlice
- expect EndpointSlice: 1
- delete Endpoints/web
- expect EndpointSlice: 0
