.target: &target {spec: {replicas: 2, podManagementPolicy: Parallel}, cpu: 1}
.two: &two
- create StatefulSet/web: *target
- expect StatefulSet/web: {status.readyReplicas: 2}
.cpu: &cpu {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}
.queue: &queue {type: External, external: {metric: {name: queue}, target: {type: AverageValue, averageValue: "10"}}}
.by-cpu: &by-cpu
- create HorizontalPodAutoscaler/web: {spec.metrics: [*cpu]}
.at-once: &at-once {scaleDown: {stabilizationWindowSeconds: 0}}
.idle: &idle
- *two
- metrics external/queue: {one: 0}
- create HorizontalPodAutoscaler/web: {spec: {minReplicas: 0, metrics: [*queue], behavior: *at-once}}
- expect HorizontalPodAutoscaler:
    status: {currentReplicas: 0, desiredReplicas: 0, lastScaleTime: "20*"}
    conditions.ScaledToZero: {status: "True", reason: ScaledToZero, message: the HPA controller scaled the workload to zero}
    conditions.ScalingActive.status: "True"
- expect StatefulSet/web: {status.replicas: 0}
.awake: &awake {status: "False", reason: NotScaledToZero, message: the HPA controller did not scale the workload to zero}

cpu-utilization:
- *two
- metrics resource/pods?labelSelector=app=web: {web-0: "1", web-1: 500m}
- *by-cpu
- events HorizontalPodAutoscaler: ["Normal SuccessfulRescale: New size: 3; reason: cpu resource utilization (percentage of request) above target"]
- expect HorizontalPodAutoscaler:
    status: {currentReplicas: 3, desiredReplicas: 3, lastScaleTime: "20*"}
    status.currentMetrics: [{type: Resource, resource: {name: cpu, current: {averageUtilization: 75, averageValue: 750m}}}]
    conditions.ScalingActive.message: the HPA was able to successfully calculate a replica count from cpu resource utilization (percentage of request)
    conditions.ScalingLimited: {status: "False", reason: DesiredWithinRange}

within-the-tolerance:
- *two
- metrics resource/pods?labelSelector=app=web: {web-0: 550m, web-1: 540m}
- *by-cpu
- keep HorizontalPodAutoscaler: {status.desiredReplicas: 2, conditions.AbleToScale.reason: ReadyForNewScale}

memory-by-average-value:
- *two
- metrics resource/pods?labelSelector=app=web: {web-0: {c: {memory: 300Mi}}, web-1: {c: {memory: 300Mi}}}
- create HorizontalPodAutoscaler/web: {spec.metrics: [{type: Resource, resource: {name: memory, target: {type: AverageValue, averageValue: 200Mi}}}]}
- events HorizontalPodAutoscaler: ["Normal SuccessfulRescale: New size: 3; reason: memory resource above target"]
- expect HorizontalPodAutoscaler: {status.currentMetrics.0.resource.current: {averageValue: 300Mi, averageUtilization: null}}

one-container:
- create StatefulSet/web: {spec: {replicas: 2, podManagementPolicy: Parallel}, pod.containers: [{name: c, image: ok, resources: {requests: {cpu: 1}}}, {name: d, image: ok}]}
- expect StatefulSet/web: {status.readyReplicas: 2}
- metrics resource/pods?labelSelector=app=web: {web-0: &both {c: {cpu: "1"}, d: {cpu: "9"}}, web-1: *both}
- create HorizontalPodAutoscaler/web:
    spec.metrics: [{type: ContainerResource, containerResource: {name: cpu, container: c, target: {type: Utilization, averageUtilization: 50}}}]
- events HorizontalPodAutoscaler: ["Normal SuccessfulRescale: New size: 4; reason: cpu container resource utilization (percentage of request) above target"]
- expect HorizontalPodAutoscaler: {status.currentMetrics.0.containerResource: {container: c, current: {averageValue: "1"}}}

a-container-without-a-request:
- create StatefulSet/web
- expect Pod: {ready: true}
- metrics resource/pods?labelSelector=app=web: {web-0: "1"}
- *by-cpu
- expect HorizontalPodAutoscaler:
    conditions.ScalingActive:
      reason: FailedGetResourceMetric
      message: "the HPA was unable to compute the replica count: failed to get cpu utilization: missing request for cpu in container c of Pod web-0"
- events HorizontalPodAutoscaler:
  - "Warning FailedGetResourceMetric: failed to get cpu utilization: missing request *"
  - "Warning FailedComputeMetricsReplicas: invalid metrics (1 invalid out of 1), first error is: failed to get cpu resource metric value: failed to get cpu utilization: missing *"

requests-of-the-pod:
- create StatefulSet/web: {pod.resources.requests.cpu: 2}
- expect Pod: {ready: true}
- metrics resource/pods?labelSelector=app=web: {web-0: "1"}
- *by-cpu
- expect HorizontalPodAutoscaler: {status.currentMetrics.0.resource.current.averageUtilization: 50}

no-metrics:
- *two
- metrics resource/pods?labelSelector=app=web: {}
- *by-cpu
- expect HorizontalPodAutoscaler:
    status: {currentReplicas: 2, desiredReplicas: 0}
    conditions.AbleToScale.reason: SucceededGetScale
    conditions.ScalingActive.message: "*: failed to get cpu utilization: unable to get metrics for resource cpu: no metrics returned from resource metrics API"

only-unready-pods:
- create StatefulSet/web: {cpu: 1, image: unready}
- expect Pod: {phase: Running}
- metrics resource/pods?labelSelector=app=web: {web-0: "9"}
- *by-cpu
- expect HorizontalPodAutoscaler: {conditions.ScalingActive.message: "*did not receive metrics for targeted pods (pods might be unready)"}

a-pod-without-a-sample-counts-as-busy-on-the-way-down:
- create StatefulSet/web: {<<: *target, spec.replicas: 4}
- expect StatefulSet/web: {status.readyReplicas: 4}
- metrics resource/pods?labelSelector=app=web: {web-0: 100m, web-1: 100m, web-2: 100m}
- create HorizontalPodAutoscaler/web: {spec: {metrics: [*cpu], behavior: *at-once}}
- events HorizontalPodAutoscaler: ["Normal SuccessfulRescale: New size: 3; reason: All metrics below target", ...]

scaling-down-waits-for-the-window:
- *two
- metrics resource/pods?labelSelector=app=web: {web-0: 10m, web-1: 10m}
- *by-cpu
- keep HorizontalPodAutoscaler: {status.desiredReplicas: 2, conditions.AbleToScale.reason: ScaleDownStabilized}

a-metric-of-pods:
- *two
- metrics custom/pods/*/requests?labelSelector=app=web&metricLabelSelector=verb=get: {web-0: 20, web-1: 10}
- create HorizontalPodAutoscaler/web:
    spec.metrics: [{type: Pods, pods: {metric: {name: requests, selector: {matchLabels: {verb: get}}}, target: {type: AverageValue, averageValue: "10"}}}]
- events HorizontalPodAutoscaler: ["Normal SuccessfulRescale: New size: 3; reason: pods metric requests above target"]
- expect HorizontalPodAutoscaler: {status.currentMetrics: [{type: Pods, pods: {metric: {name: requests}, current: {averageValue: "15"}}}]}

a-metric-of-an-object:
- *two
- metrics custom/ingresses.networking.k8s.io/front/hits: {front: 15}
- create HorizontalPodAutoscaler/web:
    spec.maxReplicas: 3
    spec.metrics:
    - {type: Object, object: {describedObject: {apiVersion: networking.k8s.io/v1, kind: Ingress, name: front}, metric: {name: hits}, target: {type: Value, value: "10"}}}
- events HorizontalPodAutoscaler: ["Normal SuccessfulRescale: New size: 3; reason: Ingress metric hits above target"]
- expect HorizontalPodAutoscaler:
    status.currentMetrics.0.object: {describedObject: {name: front}, current: {value: "15"}}
    conditions.ScalingLimited: {status: "True", reason: TooManyReplicas}

a-metric-of-the-namespace-by-average:
- *two
- metrics custom/metrics/hits: {own: 40}
- create HorizontalPodAutoscaler/web:
    spec.metrics:
    - {type: Object, object: {describedObject: {apiVersion: v1, kind: Namespace, name: other}, metric: {name: hits}, target: {type: AverageValue, averageValue: "10"}}}
- expect HorizontalPodAutoscaler: {status.desiredReplicas: 4, status.currentMetrics.0.object.current.averageValue: "10"}

an-external-metric-is-the-sum-of-its-series:
- *two
- metrics external/queue?labelSelector=name=jobs: {one: 10, two: 20}
- create HorizontalPodAutoscaler/web: {spec.metrics: [*queue], spec.metrics.0.external.metric.selector: {matchLabels: {name: jobs}}}
- events HorizontalPodAutoscaler:
  - "Normal SuccessfulRescale: New size: 3; reason: external metric queue(&LabelSelector{MatchLabels:map[string]string{name: jobs,},MatchExpressions:[]LabelSelectorRequirement{},}) above target"
- expect HorizontalPodAutoscaler: {status.currentMetrics.0.external.current.averageValue: "10"}

metrics-that-the-adapter-does-not-have:
- *two
- create HorizontalPodAutoscaler/web:
    spec.metrics:
    - *queue
    - {type: Pods, pods: {metric: {name: requests}, target: {type: AverageValue, averageValue: "10"}}}
    - {type: Object, object: {describedObject: {apiVersion: v1, kind: Service, name: web}, metric: {name: hits}, target: {type: Value, value: "1"}}}
- expect HorizontalPodAutoscaler: {conditions.ScalingActive.reason: FailedGetExternalMetric}
- events HorizontalPodAutoscaler:
  - "Warning FailedGetExternalMetric: unable to get external metric $ns/queue/nil: unable to fetch metrics from external metrics API: no such metric"
  - "Warning FailedGetPodsMetric: unable to get metric requests: unable to fetch metrics from custom metrics API: no such metric"
  - "Warning FailedGetObjectMetric: unable to get metric hits*unable to fetch metrics from custom metrics API: no such metric"
  - "Warning FailedComputeMetricsReplicas: invalid metrics (3 invalid out of 3), first error is: failed to get queue external metric value: *"
- {events HorizontalPodAutoscaler: ["Warning FailedGetObjectMetric: unable to get metric hits on Service $ns/web: unable to fetch *", ...], since: 37}

a-failing-metric-allows-scaling-up-but-not-down:
- *two
- metrics external/queue: {one: 30}
- create HorizontalPodAutoscaler/web: {spec: {metrics: [*cpu, *queue], behavior: *at-once}}
- expect HorizontalPodAutoscaler: {status.currentReplicas: 3, status.currentMetrics: [{type: ""}, {type: External}]}
- metrics external/queue: {one: 1}
- expect HorizontalPodAutoscaler: {conditions.ScalingActive.status: "False"}
- keep StatefulSet/web: {spec.replicas: 3}

without-a-behavior-a-step-at-most-doubles:
- create StatefulSet/web: {spec.podManagementPolicy: Parallel}
- expect StatefulSet/web: {status.readyReplicas: 1}
- metrics external/queue: {one: 90}
- create HorizontalPodAutoscaler/web: {spec.metrics: [*queue]}
- events HorizontalPodAutoscaler: ["*New size: 4; reason: external metric queue(nil) above target", "*New size: 8; *", "*New size: 9; *"]

a-policy-limits-the-steps:
- *two
- metrics external/queue: {one: 90}
- create HorizontalPodAutoscaler/web: {spec: {metrics: [*queue], behavior: {scaleUp: {policies: [{type: Pods, value: 1, periodSeconds: 600}]}}}}
- {keep HorizontalPodAutoscaler: {status.desiredReplicas: 3, conditions.ScalingLimited.reason: ScaleUpLimit}, for: 5}

scaling-down-is-disabled:
- *two
- metrics external/queue: {one: 1}
- create HorizontalPodAutoscaler/web: {spec: {metrics: [*queue], behavior: {scaleDown: {stabilizationWindowSeconds: 0, selectPolicy: Disabled}}}}
- keep HorizontalPodAutoscaler: {status.desiredReplicas: 2, conditions.ScalingLimited.reason: ScaleDownLimit}

the-minimum-holds:
- *two
- metrics external/queue: {one: 0}
- create HorizontalPodAutoscaler/web: {spec: {metrics: [*queue], behavior: *at-once}}
- expect HorizontalPodAutoscaler: {status.currentReplicas: 1, conditions.ScalingLimited.reason: TooFewReplicas}

the-bounds-need-no-metrics:
- *two
- create HorizontalPodAutoscaler/web: {spec.minReplicas: 3}
- events HorizontalPodAutoscaler: ["Normal SuccessfulRescale: New size: 3; reason: Current number of replicas below Spec.MinReplicas", ...]
- patch HorizontalPodAutoscaler/web: {spec: {minReplicas: 1, maxReplicas: 1}}
- events HorizontalPodAutoscaler: ["Normal SuccessfulRescale: New size: 1; reason: Current number of replicas above Spec.MaxReplicas", ...]

a-target-at-zero-stays-there:
- create StatefulSet/web: {spec.replicas: 0}
- *by-cpu
- expect HorizontalPodAutoscaler: {conditions.ScalingActive: {status: "False", reason: ScalingDisabled}}

a-missing-target:
- *by-cpu
- expect HorizontalPodAutoscaler:
    conditions.AbleToScale: {status: "False", reason: FailedGetScale, message: "the HPA controller was unable to get the target's current scale: *not found"}

two-autoscalers-for-the-same-pods:
- *two
- *by-cpu
- create HorizontalPodAutoscaler/other: {spec.scaleTargetRef.name: web}
- expect HorizontalPodAutoscaler: {count: 2, conditions.ScalingActive: {reason: AmbiguousSelector, message: "pods by selector app=web are controlled by *[*$ns/other*]*"}}
- {expect HorizontalPodAutoscaler: {conditions.ScalingActive.message: "* by more than one HPA (e.g. [$ns/* $ns/*])"}, since: 37}
- delete HorizontalPodAutoscaler/other
- expect HorizontalPodAutoscaler: {conditions.ScalingActive.reason: FailedGetResourceMetric}

admission-refuses-the-new-size:
- *two
- deny statefulsets/scale: UPDATE
- create HorizontalPodAutoscaler/web: {spec.minReplicas: 3}
- expect HorizontalPodAutoscaler: {conditions.AbleToScale: {status: "False", reason: FailedUpdateScale}, status.desiredReplicas: 0}
- events HorizontalPodAutoscaler: ["Warning FailedRescale: New size: 3; reason: Current number of replicas below Spec.MinReplicas; error: *closed for today"]

to-zero-and-back:
  since: 37
  steps:
  - *idle
  - metrics external/queue: {one: 30}
  - expect HorizontalPodAutoscaler: {status.currentReplicas: 3, conditions.ScaledToZero: *awake}
  - events HorizontalPodAutoscaler:
    - "Normal SuccessfulRescale: New size: 0; reason: All metrics below target"
    - "Normal SuccessfulRescale: New size: 3; reason: external metric queue(nil) above target"

a-raised-minimum-wakes-the-target:
  since: 37
  steps:
  - *idle
  - patch HorizontalPodAutoscaler/web: {spec.minReplicas: 2}
  - expect HorizontalPodAutoscaler: {status.currentReplicas: 2, conditions.ScaledToZero: *awake}

a-user-pauses-a-target-that-could-be-idle:
  since: 37
  steps:
  - *two
  - metrics external/queue: {one: 30}
  - create HorizontalPodAutoscaler/web: {spec: {minReplicas: 0, metrics: [*queue]}}
  - expect HorizontalPodAutoscaler: {status.currentReplicas: 3, conditions.ScaledToZero: *awake}
  - patch StatefulSet/web: {spec.replicas: 0}
  - expect HorizontalPodAutoscaler: {conditions.ScalingActive.reason: ScalingDisabled}
  - {keep StatefulSet/web: {spec.replicas: 0}, for: 5}

the-status-names-its-generation:
  since: 37
  steps:
  - *two
  - *by-cpu
  - expect HorizontalPodAutoscaler: {status.observedGeneration: 1}
  - patch HorizontalPodAutoscaler/web: {spec.maxReplicas: 9}
  - expect HorizontalPodAutoscaler: {status.observedGeneration: 2}
