# Objects that 0.4.0 stored, although Kubernetes refuses them. Each is created at its path, and then patched:
# the keys of `patch` are subresources. `via` is the path of another version, for these writes.
/api/v1/nodes/typo:
  # The taint keeps the cloud's controller from deleting a Node that has no machine.
  create: {spec: {taints: [{key: node.cloudprovider.kubernetes.io/uninitialized, effect: NoSchedule}]}}
  patch:
    "": {spec: {podCIDR: 10.200.1/24}}
    /status: {status: {addresses: [{type: InternalIP, address: "a:b"}]}}
/apis/apps/v1/namespaces/default/deployments/huge:
  create:
    spec:
      paused: true  # so that it gets no pods
      selector: {matchLabels: {app: huge}}
      template: {metadata: {labels: {app: huge}}, spec: &pod {containers: [{name: c, image: "busybox:1.35"}]}}
  patch: {/scale: {spec: {replicas: 3000000000}}}
/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers/five:
  via: /apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers/five
  create: {spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: absent}, maxReplicas: 3}}
  patch: {/status: {metadata: {annotations: {autoscaling.alpha.kubernetes.io/conditions: "5"}}}}
/apis/apiextensions.k8s.io/v1/customresourcedefinitions/things.example.com:
  create:
    spec:
      group: example.com
      scope: Cluster
      names: {plural: things, kind: Thing}
      versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}, subresources: {status: true}}]
/api/v1/namespaces/spaced:
  finalize: [kubernetes, a b]
/api/v1/namespaces/default/configmaps/twice:
  patch: {"": {metadata: {ownerReferences: [&owner {apiVersion: example.org/v1, kind: Unknown, name: a, uid: "1"}, *owner]}}}
/apis/node.k8s.io/v1/runtimeclasses/negative:
  create: {handler: a}
  patch: {"": {overhead: {podFixed: {cpu: "-1"}}, scheduling: {nodeSelector: {a: b c}}}}
/api/v1/namespaces/default/limitranges/fine:
  create: {spec: {limits: [{type: PersistentVolumeClaim, min: {storage: "0.0001"}}]}}
/apis/coordination.k8s.io/v1/namespaces/default/leases/zero:
  create: {spec: {renewTime: "0001-01-01T00:00:00.000000Z"}}
/api/v1/namespaces/default/pods/tolerant:
  create:
    metadata: {annotations: {scheduler.alpha.kubernetes.io/tolerations: "5"}}
    spec: {<<: *pod, nodeSelector: {absent: label}}
/api/v1/persistentvolumes/classy:
  create: {spec: {capacity: {storage: 1Mi}, accessModes: [ReadWriteOnce], hostPath: {path: /absent}, volumeAttributesClassName: fast}}
/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/long:
  create: {addressType: IPv6, endpoints: [{addresses: ["FD00:0::1"]}]}
/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas/posting:
  create:
    spec:
      priorityLevelConfiguration: {name: global-default}
      rules: [{subjects: [{kind: User, user: {name: nobody}}], nonResourceRules: [{verbs: [post], nonResourceURLs: ["*", /a]}]}]
