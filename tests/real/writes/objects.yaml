# The valid objects that stories begin with.
#
#   weight       multiplies the number of stories, for a kind with many fields
#   transitions  changes that random edits would seldom make. Each sets dotted paths, and null removes one.
#                `via` names a subresource. They are tried in any order, so many are refused.

parts:
  - &container
    name: one
    image: one:1
    ports: [{name: web, containerPort: 80}]
    resources: {requests: {cpu: 500m, memory: 64Mi}, limits: {cpu: "1", memory: 64Mi}}
  - &workload
    selector: {matchLabels: {app: one}}
    template: &template {metadata: {labels: {app: one}}, spec: {containers: [*container]}}
  - &job {template: {spec: {restartPolicy: Never, containers: [*container]}}}
  - &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}
  - &zone {nodeSelectorTerms: [{matchExpressions: [{key: beta.kubernetes.io/arch, operator: In, values: [one]}]}]}
  - &rule {apiGroups: [one.invalid], apiVersions: [v7], resources: [ones], operations: [UPDATE]}
  - &webhook
    name: hook.one.invalid
    clientConfig: {service: {namespace: default, name: nobody}}
    rules: [*rule]
    sideEffects: None
    admissionReviewVersions: [v1]
  - &permission {verbs: [list], apiGroups: [apps], resources: [deployments]}
  - &binding {roleRef: {kind: ClusterRole, name: view}, subjects: [{kind: Group, name: one}]}
  - &scaler {scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: one}, maxReplicas: 5}
  - &devices {devices: {requests: [{name: one, exactly: {deviceClassName: one}}]}}
  - &device {driver: one, pool: one, device: one}
  - &early "2020-01-01T00:00:00Z"
  - &late "2020-03-03T00:00:00Z"

objects:
  - kind: v1/Pod
    weight: 8
    object:
      spec:
        nodeName: one
        restartPolicy: OnFailure
        initContainers: [{name: two, image: two, restartPolicy: Always}]
        containers:
          - <<: *container
            env: [{name: ONE, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
            readinessProbe: {httpGet: {port: web}}
            volumeMounts: [{name: one, mountPath: /one}]
        volumes: [{name: one, projected: {sources: [{configMap: {name: one}}]}}]
    transitions:
      - {via: status, status.phase: Running, status.containerStatuses: [{name: one, resources: {}, state: {running: {}}}]}
      - {via: status, status.containerStatuses: [{name: one, state: {terminated: {exitCode: 0}}}]}
      - {via: status, status.containerStatuses: [{name: one, state: {terminated: {exitCode: 1, reason: Error}}}]}
      - {via: status, status.initContainerStatuses: [{name: two, restartCount: 2, state: {waiting: {reason: Waits}}}]}
      - {via: status, status.phase: Failed, status.reason: Evicted}
      - {via: resize, spec.containers.0.resources.requests.cpu: "1"}
      - {via: resize, spec.containers.0.resources.limits: null}
      - {via: ephemeralcontainers, spec.ephemeralContainers: [{name: debug, image: one}]}
      - {spec.activeDeadlineSeconds: 50}
      - {spec.activeDeadlineSeconds: 60}
  - kind: v1/Pod
    weight: 4
    object:
      spec:
        containers: [*container]
        schedulingGates: [{name: one}]
        affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: *zone}}
        tolerations: [{key: one, effect: NoExecute, tolerationSeconds: 5}]
    transitions: [{spec.schedulingGates: null}, {spec.nodeSelector.app: one}, {spec.nodeSelector: null}]
  - {kind: v1/PodTemplate, weight: 6, object: {template: *template}}
  - {kind: v1/ReplicationController, object: {spec: {template: *template}}}
  - {kind: apps/v1/ReplicaSet, object: {spec: *workload}}
  - {kind: apps/v1/DaemonSet, object: {spec: *workload}}
  - {kind: apps/v1/Deployment, object: {spec: *workload}, transitions: [{spec.strategy: {type: Recreate}}]}
  - kind: apps/v1/StatefulSet
    weight: 2
    object: {spec: {<<: *workload, volumeClaimTemplates: [{metadata: {name: one}, spec: *claim}]}}
  - {kind: apps/v1/ControllerRevision, object: {data: {spec: {}}}}
  - kind: batch/v1/Job
    weight: 2
    object: {spec: *job}
    transitions: &life-of-a-job
      - {spec.suspend: true}
      - {spec.suspend: false}
      - {spec.template.spec.nodeSelector.app: one}
      - {spec.completions: 4, spec.parallelism: 4}
      - {via: status, status.startTime: *early, status.active: 1}
      - {via: status, status.active: 0, status.succeeded: 1, status.completedIndexes: "0"}
      - {via: status, status.active: 0, status.conditions: [{type: Suspended, status: "True"}]}
      - {via: status, status.conditions.0: {type: SuccessCriteriaMet, status: "True"}}
      - {via: status, status.conditions.0: {type: FailureTarget, status: "True"}}
      - {via: status, status.active: 0, status.conditions.1: {type: Failed, status: "True"}}
      - {via: status, status.active: 0, status.completionTime: *late, status.conditions.1: {type: Complete, status: "True"}}
  - kind: batch/v1/Job
    weight: 2
    object:
      spec:
        <<: *job
        completionMode: Indexed
        completions: 5
        backoffLimitPerIndex: 2
        successPolicy: {rules: [{succeededIndexes: 0-2}]}
        podFailurePolicy: {rules: [{action: FailIndex, onExitCodes: {operator: NotIn, values: [3]}}]}
    transitions: *life-of-a-job
  - {kind: batch/v1/CronJob, object: {spec: {schedule: 5 4 * * *, jobTemplate: {spec: *job}}}}
  - {kind: autoscaling/v1/HorizontalPodAutoscaler, object: {spec: *scaler}}
  - kind: autoscaling/v2/HorizontalPodAutoscaler
    weight: 2
    object:
      spec: {<<: *scaler, metrics: [{type: External, external: {metric: {name: one}, target: {type: Value, value: 3}}}]}
  - {kind: policy/v1/PodDisruptionBudget, object: {spec: {minAvailable: 1}}}

  - kind: v1/Service
    weight: 6
    object: {spec: {selector: {app: one}, ports: [{name: web, port: 80}]}}
    transitions: &types-of-a-service
      - {spec.type: ClusterIP}
      - {spec.type: NodePort}
      - {spec.type: LoadBalancer}
      - {spec.type: LoadBalancer, spec.externalTrafficPolicy: Local}
      - {spec.type: ExternalName, spec.externalName: one.invalid}
      - {spec.clusterIP: null, spec.clusterIPs: null}
      - {spec.sessionAffinity: ClientIP}
      - {via: status, status.loadBalancer.ingress: [{ip: 10.7.0.1}]}
  - {kind: v1/Service, object: {spec: {clusterIP: None}}, transitions: *types-of-a-service}
  - {kind: v1/Endpoints, object: {subsets: [{addresses: [{ip: 10.7.0.2}], ports: [{name: web, port: 80}]}]}}
  - {kind: discovery.k8s.io/v1/EndpointSlice, object: {addressType: IPv4, endpoints: [{addresses: [10.7.0.2]}]}}
  - {kind: discovery.k8s.io/v1/EndpointSlice, object: {addressType: IPv6, endpoints: [{addresses: ["fd07::2"]}]}}
  - kind: networking.k8s.io/v1/Ingress
    weight: 2
    object:
      spec:
        rules: [{http: {paths: [{path: /one, pathType: Exact, backend: {service: {name: one, port: {name: web}}}}]}}]
  - {kind: networking.k8s.io/v1/IngressClass, object: {spec: {controller: example.com/one}}}
  - {kind: networking.k8s.io/v1/NetworkPolicy, object: {spec: {egress: [{to: [{ipBlock: {cidr: 10.7.0.0/16}}]}]}}}
  - {kind: networking.k8s.io/v1/ServiceCIDR, object: {spec: {cidrs: [10.8.0.0/24]}}}
  - kind: networking.k8s.io/v1/IPAddress
    object: {metadata: {name: 10.8.0.1}, spec: {parentRef: {resource: ones, name: one}}}

  - kind: v1/PersistentVolumeClaim
    weight: 3
    object: {spec: *claim}
    transitions:
      - {spec.volumeName: one}
      - {spec.resources.requests.storage: 4Gi}
      - {spec.resources.requests.storage: 3Gi}
      - {spec.resources.requests.storage: 2Gi}
      - {spec.volumeAttributesClassName: one}
      - {spec.volumeAttributesClassName: null}
      - {metadata.annotations: {volume.beta.kubernetes.io/storage-class: one}}
      - {via: status, status.phase: Bound, status.capacity.storage: 2Gi}
      - {via: status, status.phase: Bound, status.currentVolumeAttributesClassName: one}
  - kind: v1/PersistentVolume
    weight: 3
    object:
      spec:
        accessModes: [ReadOnlyMany]
        capacity: {storage: 2Gi}
        csi: {driver: one, volumeHandle: one}
        nodeAffinity: {required: *zone}
    transitions:
      - {spec.nodeAffinity.required.nodeSelectorTerms.0.matchExpressions.0.key: kubernetes.io/arch}
      - {spec.csi.controllerExpandSecretRef: {namespace: one, name: one}}
      - {via: status, status: {phase: Bound}}
  - {kind: storage.k8s.io/v1/StorageClass, object: {provisioner: one}}
  - {kind: storage.k8s.io/v1/VolumeAttributesClass, object: {driverName: one, parameters: {speed: high}}}
  - {kind: storage.k8s.io/v1/CSIDriver}
  - {kind: storage.k8s.io/v1/CSINode, object: {spec: {drivers: [{name: one, nodeID: one}]}}}
  - {kind: storage.k8s.io/v1/CSIStorageCapacity, object: {storageClassName: one}}
  - kind: storage.k8s.io/v1/VolumeAttachment
    object:
      spec:
        attacher: one
        nodeName: one
        source: {inlineVolumeSpec: {accessModes: [ReadWriteOnce], csi: {driver: one, volumeHandle: one}}}

  - {kind: v1/Namespace}
  - {kind: v1/Node, weight: 2, transitions: [{spec.podCIDRs: [10.7.0.0/24, "fd07::/64"]}]}
  - {kind: v1/ServiceAccount}
  - {kind: v1/ConfigMap, object: {data: {one: text}}}
  - {kind: v1/Secret, object: {type: kubernetes.io/basic-auth, stringData: {username: one}}}
  - {kind: v1/LimitRange, object: {spec: {limits: [{type: Container, min: {cpu: 100m}, default: {cpu: "1"}}]}}}
  - {kind: v1/ResourceQuota, object: {spec: {hard: {cpu: "4"}}}}
  - {kind: v1/Event, object: {involvedObject: {namespace: default, name: one}}}
  - kind: events.k8s.io/v1/Event
    object:
      regarding: {namespace: default, name: one}
      eventTime: "2020-01-01T00:00:00.000000Z"
      type: Warning
      reason: Failed
      action: Start
      reportingController: example.com/one
      reportingInstance: one
  - {kind: coordination.k8s.io/v1/Lease}
  - {kind: scheduling.k8s.io/v1/PriorityClass}
  - {kind: node.k8s.io/v1/RuntimeClass, object: {handler: one}}

  - {kind: rbac.authorization.k8s.io/v1/Role, object: {rules: [*permission]}}
  - {kind: rbac.authorization.k8s.io/v1/ClusterRole, object: {rules: [*permission]}}
  - {kind: rbac.authorization.k8s.io/v1/RoleBinding, object: *binding}
  - {kind: rbac.authorization.k8s.io/v1/ClusterRoleBinding, object: *binding}
  - kind: certificates.k8s.io/v1/CertificateSigningRequest
    object: {spec: {request: CERTIFICATE_REQUEST, signerName: example.com/one, usages: [server auth]}}
    transitions:
      - {via: approval, status.conditions.0: {type: Approved, status: "True"}}
      - {via: approval, status.conditions.1: {type: Denied, status: "True"}}
      - {via: status, status.conditions.1: {type: Failed, status: "True"}}
  - {kind: certificates.k8s.io/v1/ClusterTrustBundle, object: {spec: {trustBundle: TRUST_BUNDLE}}}
  - kind: certificates.k8s.io/v1/PodCertificateRequest
    object:
      spec:
        {signerName: example.com/one, stubPKCS10Request: STUB_REQUEST, podName: one, podUID: one, nodeName: one, nodeUID: one,
         serviceAccountName: one, serviceAccountUID: one}
    transitions:
      - {via: status, status.conditions: [{type: Denied, status: "True", reason: One, lastTransitionTime: "2026-01-01T00:00:00Z"}]}
  - {kind: admissionregistration.k8s.io/v1/MutatingWebhookConfiguration, object: {webhooks: [*webhook]}}
  - {kind: admissionregistration.k8s.io/v1/ValidatingWebhookConfiguration, object: {webhooks: [*webhook]}}
  - kind: admissionregistration.k8s.io/v1/ValidatingAdmissionPolicy
    object: {spec: {matchConstraints: {resourceRules: [*rule]}, validations: [{expression: 1 < 2}]}}
  - kind: admissionregistration.k8s.io/v1/ValidatingAdmissionPolicyBinding
    object: {spec: {policyName: nothing, validationActions: [Audit]}}
  - kind: flowcontrol.apiserver.k8s.io/v1/FlowSchema
    object:
      spec:
        priorityLevelConfiguration: {name: workload-low}
        rules:
          - subjects: [{kind: ServiceAccount, serviceAccount: {namespace: one, name: "*"}}]
            resourceRules: [{<<: *permission, clusterScope: true}]
  - kind: flowcontrol.apiserver.k8s.io/v1/PriorityLevelConfiguration
    object: {spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {}}}}}
  - kind: apiregistration.k8s.io/v1/APIService
    object:
      metadata: {name: v7.one.invalid}
      spec: {group: one.invalid, version: v7, groupPriorityMinimum: 10, versionPriority: 10}

  - {kind: resource.k8s.io/v1/DeviceClass}
  - {kind: resource.k8s.io/v1/ResourceClaimTemplate, object: {spec: {spec: *devices}}}
  - kind: resource.k8s.io/v1/ResourceClaim
    weight: 2
    object: {spec: *devices}
    transitions:
      - {via: status, status.allocation.devices.results: [{<<: *device, request: one}]}
      - {via: status, status.reservedFor: [{resource: pods, name: one, uid: one}]}
      - {via: status, status.devices: [*device]}
      - {via: status, status.allocation: null}
  - kind: resource.k8s.io/v1/ResourceSlice
    weight: 2
    object: {spec: {driver: one, allNodes: true, pool: {name: one, resourceSliceCount: 1}, devices: [{name: one}]}}
  - {kind: resource.k8s.io/v1/DeviceTaintRule, object: {spec: {deviceSelector: {driver: one}, taint: {key: one, effect: NoSchedule}}}}
  - {kind: storagemigration.k8s.io/v1/StorageVersionMigration, object: {spec: {resource: {group: one.invalid, resource: ones}}}}
  - kind: v1/Pod
    weight: 3
    object: {spec: {resources: {requests: {cpu: "1"}}, containers: [*container]}}
    transitions:
      - {spec.resources: null}
      - {via: resize, spec.resources: null}
      - {via: resize, spec.resources.requests.cpu: "2"}
      - {via: resize, spec.resources.limits: null}
