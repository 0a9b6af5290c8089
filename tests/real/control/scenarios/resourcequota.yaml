counts-what-exists-before-the-quota:
- create Pod/a: {cpu: 100m, memory: 1Mi, pod.containers.0.resources.limits: {cpu: 1}}
- create Pod/done: {cpu: 1, image: exit-0}
- expect Pod/done: {phase: Succeeded}
- create ResourceQuota/q: {spec.hard: {pods: 9, count/pods: 9, cpu: 9, requests.memory: 1Gi, limits.cpu: 9, limits.memory: 1Gi}}
- expect ResourceQuota/q: {status.used: {pods: "1", count/pods: "2", cpu: 100m, requests.memory: 1Mi, limits.cpu: "1", limits.memory: "0"}}

a-pod-frees-its-share-when-it-exits:
- create ResourceQuota/q: {spec.hard.pods: 1}
- expect ResourceQuota/q: {status.hard.pods: "1"}
- create Pod/a
- expect Pod/a: {ready: true}
- {create Pod/b: , refused: "403 *exceeded quota*"}
- report Pod/a: exit-1
- expect ResourceQuota/q: {status.used.pods: "0"}
- create Pod/b

a-terminating-pod-still-counts:
- create Pod/a: {labels.slow: "1"}
- expect Pod/a: {ready: true}
- create ResourceQuota/q: {spec.hard.pods: 1}
- delete Pod/a
- keep ResourceQuota/q: {status.used.pods: "1"}
- delete Pod/a: {gracePeriodSeconds: 0}
- expect ResourceQuota/q: {status.used.pods: "0"}

a-deleted-job-frees-its-count:
- create ResourceQuota/q: {spec.hard.count/jobs.batch: 1}
- expect ResourceQuota/q: {status.hard.count/jobs.batch: "1"}
- create Job/j: {spec.suspend: true}
- keep ResourceQuota/q: {status.used.count/jobs.batch: "1"}
- delete Job/j
- expect ResourceQuota/q: {status.used.count/jobs.batch: "0"}

an-object-that-a-finalizer-holds-still-counts:
- create Deployment/web: {spec.replicas: 0, finalizers: [example.com/hold]}
- expect ReplicaSet: 1
- create ResourceQuota/q: {spec.hard: {count/deployments.apps: 5, count/replicasets.apps: 5}}
- expect ResourceQuota/q: {status.used.count/replicasets.apps: "1"}
- delete Deployment/web: Foreground
- expect ResourceQuota/q: {status.used: {count/deployments.apps: "1", count/replicasets.apps: "0"}}
- patch Deployment/web: {finalizers: null}
- expect ResourceQuota/q: {status.used.count/deployments.apps: "0"}

a-custom-kind-that-is-newer-than-the-quota:
  differs: a count that nothing serves yet is 0 here; Kubernetes leaves it out until it counts again, after minutes
  steps:
  - create ResourceQuota/q: {spec.hard: {count/things.$ns.example.com: 1, pods: 1}}
  - expect ResourceQuota/q: {status.used.pods: "*"}
  - {expect ResourceQuota/q: {status.used.count/things.$ns.example.com: "!*"}, side: real}
  - {expect ResourceQuota/q: {status.used.count/things.$ns.example.com: "0"}, side: ours}
  - create CustomResourceDefinition/things.$ns.example.com:
      spec: {group: $ns.example.com, scope: Namespaced, names: {plural: things, kind: Thing}}
      spec.versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
  - {create Thing.$ns.example.com/t: , side: ours}
  - {keep ResourceQuota/q: {status.used.count/things.$ns.example.com: "1"}, side: ours}
  - {delete Thing.$ns.example.com/t: , side: ours}
  - {expect ResourceQuota/q: {status.used.count/things.$ns.example.com: "0"}, side: ours}

services-by-type:
- create Service/plain
- create Service/lb: {spec: {type: LoadBalancer, ports: [{name: a, port: 1}, {name: b, port: 2}]}}
- create Service/portless: {spec: {type: LoadBalancer, allocateLoadBalancerNodePorts: false}}
- create ResourceQuota/q: {spec.hard: {services: 9, services.loadbalancers: 9, services.nodeports: 9}}
- expect ResourceQuota/q: {status.used: {services: "3", services.loadbalancers: "2", services.nodeports: "2"}}
- patch Service/lb: {spec.type: ClusterIP}
- expect ResourceQuota/q: {status.used: {services: "3", services.loadbalancers: "1", services.nodeports: "0"}}

storage-by-class:
- create PersistentVolumeClaim/a: {class: gold}
- create PersistentVolumeClaim/b: {class: other, spec.resources.requests.storage: 2Gi}
- create ResourceQuota/q:
    spec.hard: {requests.storage: 9Gi, persistentvolumeclaims: 9, gold.storageclass.storage.k8s.io/requests.storage: 9Gi}
- expect ResourceQuota/q: {status.used: {requests.storage: 3Gi, persistentvolumeclaims: "2", gold.storageclass.storage.k8s.io/requests.storage: 1Gi}}
- delete PersistentVolumeClaim/a
- expect ResourceQuota/q: {status.used: {requests.storage: 2Gi, gold.storageclass.storage.k8s.io/requests.storage: "0"}}

config-maps-secrets-and-quotas:
- expect ConfigMap: 1
- create Secret/s
- create ResourceQuota/q: {spec.hard: {configmaps: 9, secrets: 9, count/secrets: 9, resourcequotas: 9, count/serviceaccounts: 9}}
- expect ResourceQuota/q: {status.used: {configmaps: "1", secrets: "1", count/secrets: "1", resourcequotas: "1", count/serviceaccounts: "1"}}
- delete Secret/s
- expect ResourceQuota/q: {status.used: {secrets: "0", count/secrets: "0"}}

scopes:
- create PriorityClass/$ns: {value: 1}
- create Pod/idle
- create Pod/timed: {cpu: 1, pod.activeDeadlineSeconds: 999}
- create Pod/high: {cpu: 2, priority: $ns}
- create ResourceQuota/best-effort: {spec: {hard: {pods: 9}, scopes: [BestEffort]}}
- create ResourceQuota/lasting: {spec: {hard: {cpu: 9}, scopes: [NotBestEffort, NotTerminating]}}
- create ResourceQuota/classless: {spec: {hard: {pods: 9}, scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: NotIn, values: [$ns]}]}}}
- expect ResourceQuota: [{name: best-effort, status.used.pods: "1"}, {status.used.cpu: "2"}, {status.used.pods: "2"}]

a-new-deadline-moves-a-pod-to-another-scope:
- create Pod/p
- create ResourceQuota/lasting: {spec: {hard: {pods: 9}, scopes: [NotTerminating]}}
- expect ResourceQuota/lasting: {status.used.pods: "1"}
- patch Pod/p: {pod.activeDeadlineSeconds: 999}
- expect ResourceQuota/lasting: {status.used.pods: "0"}

changed-limits:
- create Pod/p: {cpu: 1, pod.containers.0.resources.limits: {example.com/gpu: 2}}
- create ResourceQuota/q: {spec.hard: {pods: 5, cpu: 5}}
- expect ResourceQuota/q: {status.used.cpu: "1"}
- patch ResourceQuota/q: {spec.hard: {pods: 0, cpu: null, requests.example.com/gpu: 4}}
- expect ResourceQuota/q: {status: {hard: {pods: "0", cpu: null}, used: {pods: "1", cpu: null, requests.example.com/gpu: "2"}}}
- keep Pod/p: {terminating: false}

claims-of-devices:
- create ResourceClaim/c: {spec.devices.requests: [{name: r, exactly: {deviceClassName: gpu, count: 2}}]}
- create ResourceQuota/q: {spec.hard: {count/resourceclaims.resource.k8s.io: 9, gpu.deviceclass.resource.k8s.io/devices: 9}}
- expect ResourceQuota/q: {status.used: {count/resourceclaims.resource.k8s.io: "1", gpu.deviceclass.resource.k8s.io/devices: "2"}}
- {create ResourceClaim/all: {spec.devices.requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: All}}]}, refused: "403 *devices=32*"}
- delete ResourceClaim/c
- expect ResourceQuota/q: {status.used.gpu.deviceclass.resource.k8s.io/devices: "0"}

counts-again-after-a-restart:
- create Pod/p: {pod.schedulerName: nobody}
- create ResourceQuota/q: {spec.hard.pods: 5}
- expect ResourceQuota/q: {status.used.pods: "1"}
- stop: manager
- delete Pod/p
- start: manager
- expect ResourceQuota/q: {status.used.pods: "0"}
