.configuration: &configuration
  parallelism: 16
  percentageOfNodesToScore: 0
  podInitialBackoffSeconds: 1
  podMaxBackoffSeconds: 2
  profiles:
  - schedulerName: default-scheduler
  - schedulerName: packing
    pluginConfig: [{name: NodeResourcesFit, args: {scoringStrategy: {type: MostAllocated}, ignoredResourceGroups: [example.com]}}]
  - schedulerName: shaped
    pluginConfig:
    - name: NodeResourcesFit
      args:
        scoringStrategy:
          type: RequestedToCapacityRatio
          resources: [{name: cpu, weight: 1}]
          requestedToCapacityRatio: {shape: [{utilization: 0, score: 0}, {utilization: 50, score: 10}, {utilization: 100, score: 0}]}
  - schedulerName: careless
    plugins: {multiPoint: {disabled: [{name: TaintToleration}]}, postFilter: {disabled: [{name: "*"}]}}
  - schedulerName: fenced
    pluginConfig:
    - name: NodeAffinity
      args: {addedAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: fence, operator: Exists}]}]}}}
  - schedulerName: spreading
    pluginConfig:
    - name: PodTopologySpread
      args: {defaultingType: List, defaultConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, nodeTaintsPolicy: Honor}]}
  - schedulerName: impatient
    pluginConfig: [{name: VolumeBinding, args: {bindTimeoutSeconds: 2}}]
  - schedulerName: weighted
    plugins: {score: {enabled: [{name: TaintToleration}]}, preFilter: {enabled: [{name: NodePorts}]}}

most-allocated-packs-a-node:
  scheduler: *configuration
  steps:
  - nodes: [a, b]
  - create Pod/there: {node: $ns-a, cpu: 2, memory: 4Gi}
  - create Pod/p: {cpu: 1, memory: 2Gi, pod.schedulerName: packing}
  - expect Pod/p: {node: $ns-a}
  - expect Event reason=Scheduled: {reportingComponent: packing}

an-ignored-group-of-resources:
  scheduler: *configuration
  steps:
  - create Pod/p: {pod.schedulerName: packing, pod.containers.0.resources.limits: {example.com/gpu: 1}}
  - expect Pod/p: {ready: true}

a-shape-prefers-the-half-full-node:
  scheduler: *configuration
  steps:
  - nodes: {a: {cpu: 64, memory: 64Gi}, b: {cpu: 4, memory: 4Gi}, c: {cpu: 2, memory: 2Gi}}
  - create Pod/p: {cpu: 2, memory: 2Gi, pod.schedulerName: shaped}
  - expect Pod/p: {node: $ns-b}

disabled-plugins:
  scheduler: *configuration
  steps:
  - nodes: {a: {cpu: 1, spec.taints: [{key: k, effect: NoSchedule}]}}
  - create PriorityClass/$ns: {value: 9}
  - create Pod/low: {cpu: 1, pod.schedulerName: careless}
  - expect Pod/low: {ready: true}
  - create Pod/high: {cpu: 1, priority: $ns, pod.schedulerName: careless}
  - expect Pod/high: {refusal: "*Insufficient cpu*"}
  - keep Pod/low: {terminating: false}

an-added-affinity:
  differs: The real scheduler does not retry the pod for this label, but for a new node.
  scheduler: *configuration
  steps:
  - nodes: [a]
  - create Pod/p: {pod.schedulerName: fenced}
  - expect Pod/p: {refusal: "*node(s) didn't match scheduler-enforced node affinity*"}
  - patch Node/$ns-a: {labels.fence: ""}
  - {expect Pod/p: {node: $ns-a}, side: ours}
  - {nodes: {b: {labels.fence: ""}}, side: real}
  - expect Pod/p: {ready: true}

default-constraints:
  scheduler: *configuration
  steps:
  - nodes: {a: {labels.zone: one, cpu: 64}, b: {labels.zone: two}, c: {labels.zone: three, spec.taints: [{key: k, effect: NoSchedule}]}}
  - create ReplicaSet/web: {spec.replicas: 0, cpu: 1, pod.schedulerName: spreading}
  - expect ReplicaSet/web: {status.observedGeneration: 1}
  - patch ReplicaSet/web: {spec.replicas: 4}
  - expect Pod: [{node: $ns-a}, {node: $ns-a}, {node: $ns-b}, {node: $ns-b}]

the-wait-for-a-volume-times-out:
  scheduler: *configuration
  steps:
  - create StorageClass/$ns: {provisioner: $ns, volumeBindingMode: WaitForFirstConsumer}
  - create PersistentVolumeClaim/c: {class: $ns}
  - create Pod/p: {claims: [c], pod.schedulerName: impatient}
  - expect Pod/p: {refusal: 'running PreBind plugin "VolumeBinding": binding volumes: context deadline exceeded'}

a-score-that-is-named-without-a-weight-has-one:
  scheduler: *configuration
  steps:
  - nodes: {a: {labels.liked: "", spec.taints: [{key: k, effect: PreferNoSchedule}]}, b: {}}
  - create Pod/usual: &likes {preferredNodes: [{weight: 1, preference: {matchExpressions: [{key: liked, operator: Exists}]}}]}
  - create Pod/weighted: {<<: *likes, pod.schedulerName: weighted}
  - expect Pod: [{name: usual, node: $ns-b}, {node: $ns-a}]
