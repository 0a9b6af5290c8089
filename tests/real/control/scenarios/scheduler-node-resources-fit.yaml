fits-to-the-last-millicore:
- nodes: {a: {cpu: 1}}
- create Pod/a: {cpu: 999m}
- create Pod/b: {cpu: 1m}
- expect Pod ready=true: 2
- create Pod/c: {cpu: 1m}
- create Pod/nothing
- expect Pod/c: {refusal: "*1 Insufficient cpu*"}
- expect Pod/nothing: {ready: true}

the-number-of-pods:
- nodes: {a: {pods: 1}}
- create Pod/a: {node: $ns-a}
- create Pod/b
- expect Pod/b: {refusal: "*1 Too many pods*"}
- status Node/$ns-a: {status.allocatable.pods: "2"}
- expect Pod/b: {ready: true}

extended-resources-huge-pages-and-storage:
- nodes: {a: {example.com/gpu: 1, hugepages-2Mi: 4Mi, ephemeral-storage: 1Gi}}
- create Pod/gpu: {pod.containers.0.resources.limits: {example.com/gpu: 2}}
- create Pod/unknown: {pod.containers.0.resources.limits: {example.com/fpga: 1}}
- create Pod/pages: {cpu: 1, pod.containers.0.resources.limits: {hugepages-2Mi: 6Mi}}
- create Pod/disk: {pod.containers.0.resources.limits: {ephemeral-storage: 2Gi}}
- create Pod/zero: {pod.containers.0.resources.limits: {example.com/fpga: 0}}
- expect Pod:
  - {refusal: "*1 Insufficient example.com/gpu*"}
  - {refusal: "*1 Insufficient example.com/fpga*"}
  - {refusal: "*1 Insufficient hugepages-2Mi*"}
  - {refusal: "*1 Insufficient ephemeral-storage*"}
  - {name: zero, ready: true}

init-containers-count-one-at-a-time:
- nodes: {a: {cpu: 2}}
- create Pod/p: {cpu: 1, pod.initContainers: [&two {name: i, image: ok, resources: {requests: {cpu: 2}}}, {<<: *two, name: j}]}
- expect Pod/p: {ready: true}
- create Pod/more: {cpu: 1}
- expect Pod/more: {refusal: "*Insufficient cpu*"}

a-sidecar-adds-to-the-init-containers-after-it:
- nodes: {a: {cpu: 2}}
- create Pod/before: {pod.initContainers: [&sidecar {name: s, image: ok, restartPolicy: Always, resources: {requests: {cpu: 1}}}, *two]}
- expect Pod/before: {refusal: "*Insufficient cpu*"}
- create Pod/after: {pod.initContainers: [*two, *sidecar]}
- expect Pod/after: {node: $ns-a}

the-overhead-of-a-runtime-class-counts:
- nodes: {a: {cpu: 1}}
- create RuntimeClass/$ns: {handler: vm, overhead.podFixed: {cpu: 500m}}
- create Pod/large: {cpu: 600m, pod.runtimeClassName: $ns}
- create Pod/small: {cpu: 500m, pod.runtimeClassName: $ns}
- expect Pod: [{name: large, refusal: "*Insufficient cpu*"}, {ready: true}]

requests-of-the-pod-replace-those-of-its-containers:
- nodes: {a: {cpu: 2}}
- create Pod/a: {cpu: 1, pod.resources.requests.cpu: 2}
- expect Pod/a: {node: $ns-a}
- create Pod/b: {cpu: 1}
- expect Pod/b: {refusal: "*Insufficient cpu*"}

a-terminating-pod-keeps-its-capacity:
- nodes: {a: {cpu: 1}}
- create Pod/old: {cpu: 1, labels.slow: "1"}
- expect Pod/old: {ready: true}
- delete Pod/old
- create Pod/new: {cpu: 1}
- keep Pod/new: {refusal: "*Insufficient cpu*"}
- delete Pod/old: {gracePeriodSeconds: 0}
- expect Pod/new: {ready: true}

a-pod-holds-what-the-kubelet-has-given-it:
- nodes: {a: {cpu: 2}}
- create Pod/resized: {cpu: 1}
- expect Pod/resized: {ready: true}
- status Pod/resized: {status.containerStatuses.0: {resources: {requests: {cpu: 2}}, allocatedResources: {cpu: 2}}}
- create Pod/p: {cpu: 1}
- expect Pod/p: {refusal: "*Insufficient cpu*"}
- status Pod/resized: {status.containerStatuses.0: {resources: {requests: {cpu: 1}}, allocatedResources: {cpu: 1}}}
- expect Pod/p: {ready: true}

the-emptier-node-wins:
- nodes: [a, b]
- create Pod/there: {cpu: 2, memory: 4Gi, node: $ns-a}
- create Pod/p: {cpu: 1, memory: 2Gi}
- expect Pod/p: {node: $ns-b}

pods-without-requests-spread-too:
- nodes: {a: {cpu: 1}, b: {cpu: 1}}
- create Job/j: {spec.parallelism: 6}
- expect Pod node=$ns-a: 3
- expect Pod node=$ns-b: 3

a-burst-never-overfills-a-node:
- nodes: {a: {cpu: 3}, b: {cpu: 2}}
- always Pod node=$ns-a: "<=3"
- create ReplicaSet/web: {spec.replicas: 8, cpu: 1}
- keep Pod node=*: 5

a-restart-keeps-the-accounts:
- nodes: {a: {cpu: 2}}
- create Pod/a: {cpu: 1}
- expect Pod/a: {ready: true}
- stop: scheduler
- create Pod/b: {cpu: 2}
- start: scheduler
- keep Pod/b: {refusal: "*Insufficient cpu*"}
