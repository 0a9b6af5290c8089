a-port-is-taken-until-its-pod-exits:
- nodes: [a]
- create Pod/first: &http {pod.containers.0.ports: [{containerPort: 80, hostPort: 80}]}
- expect Pod/first: {ready: true}
- create Pod/second: *http
- expect Pod/second: {refusal: "*1 node(s) didn't have free ports for the requested pod ports*"}
- report Pod/first: exit-0
- expect Pod/second: {ready: true}

protocols-and-addresses:
- nodes: [a]
- create Pod/first: {node: $ns-a, pod.containers.0.ports: [{containerPort: 1, hostPort: 80, hostIP: 192.0.2.1}]}
- create Pod/yes-udp: {pod.containers.0.ports: [{containerPort: 1, hostPort: 80, protocol: UDP}]}
- create Pod/yes-address: {pod.containers.0.ports: [{containerPort: 1, hostPort: 80, hostIP: 192.0.2.2}]}
- create Pod/no-same: {pod.containers.0.ports: [{containerPort: 2, hostPort: 80, hostIP: 192.0.2.1}]}
- create Pod/no-all: *http
- expect Pod/yes-*: {count: 2, ready: true}
- expect Pod/no-*: {count: 2, refusal: "*free ports*"}

the-host-network-takes-container-ports:
- nodes: [a]
- create Pod/first: {node: $ns-a, pod.hostNetwork: true, pod.containers.0.ports: [{containerPort: 80}]}
- create Pod/p: *http
- expect Pod/p: {refusal: "*free ports*"}

a-sidecar-takes-its-port-and-an-init-container-does-not:
- nodes: [a]
- create Pod/first: {<<: *http, node: $ns-a}
- create Pod/init: {pod.initContainers: [{name: i, image: ok, ports: [{containerPort: 80, hostPort: 80}]}]}
- create Pod/sidecar: {pod.initContainers: [{name: i, image: ok, restartPolicy: Always, ports: [{containerPort: 80, hostPort: 80}]}]}
- expect Pod/init: {node: $ns-a}
- expect Pod/sidecar: {refusal: "*free ports*"}
