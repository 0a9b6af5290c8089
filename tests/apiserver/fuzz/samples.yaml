# One rich object of many kinds, each accepted as it stands: what mutation starts from.
- apiVersion: v1
  kind: Pod
  metadata: {name: x, namespace: default, labels: {app: web}, annotations: {note: text}, finalizers: [example.com/hold]}
  spec:
    restartPolicy: Always
    terminationGracePeriodSeconds: 5
    activeDeadlineSeconds: 60
    dnsPolicy: None
    dnsConfig: {nameservers: [10.0.0.1], searches: [example.com], options: [{name: ndots, value: "2"}]}
    hostAliases: [{ip: 10.1.2.3, hostnames: [a.example]}]
    nodeSelector: {disk: ssd}
    tolerations: [{key: k, operator: Equal, value: v, effect: NoExecute, tolerationSeconds: 9}]
    readinessGates: [{conditionType: example.com/ready}]
    schedulingGates: [{name: example.com/wait}]
    securityContext: {runAsUser: 1000, fsGroup: 2000, sysctls: [{name: kernel.shm_rmid_forced, value: "0"}], seccompProfile: {type: RuntimeDefault}}
    affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: In, values: [a, b]}]}]
        preferredDuringSchedulingIgnoredDuringExecution:
        - {weight: 5, preference: {matchFields: [{key: metadata.name, operator: NotIn, values: [n]}]}}
      podAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
        - {topologyKey: zone, labelSelector: {matchLabels: {app: web}}, namespaces: [default]}
      podAntiAffinity:
        preferredDuringSchedulingIgnoredDuringExecution:
        - {weight: 1, podAffinityTerm: {topologyKey: host, labelSelector: {matchExpressions: [{key: a, operator: Exists}]}}}
    topologySpreadConstraints:
    - {maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, minDomains: 2, labelSelector: {matchLabels: {app: web}}}
    initContainers:
    - {name: side, image: busybox, restartPolicy: Always, startupProbe: {exec: {command: ["true"]}}}
    containers:
    - name: main
      image: busybox:1
      command: [sh, -c, "exit 0"]
      workingDir: /tmp
      ports: [{name: http, containerPort: 80, hostPort: 8080, protocol: TCP}]
      env:
      - {name: A, value: b}
      - {name: B, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
      - {name: C, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1m}}}
      - {name: D, valueFrom: {configMapKeyRef: {name: c, key: k, optional: true}}}
      envFrom: [{prefix: P_, secretRef: {name: s}}]
      resources: {limits: {cpu: "1", memory: 64Mi}, requests: {cpu: 100m, memory: 32Mi}}
      lifecycle: {preStop: {httpGet: {path: /bye, port: http}}, postStart: {sleep: {seconds: 1}}}
      livenessProbe: {tcpSocket: {port: 80}, periodSeconds: 3, failureThreshold: 2}
      readinessProbe: {grpc: {port: 90, service: s}, timeoutSeconds: 2}
      securityContext: {capabilities: {add: [NET_ADMIN], drop: [ALL]}, readOnlyRootFilesystem: true}
      volumeMounts: [{name: data, mountPath: /data, subPath: a}, {name: all, mountPath: /all, readOnly: true}]
      resizePolicy: [{resourceName: cpu, restartPolicy: NotRequired}]
    volumes:
    - {name: data, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
    - name: all
      projected:
        defaultMode: 420
        sources:
        - {serviceAccountToken: {path: token, expirationSeconds: 3600, audience: a}}
        - {configMap: {name: c, items: [{key: k, path: p, mode: 256}]}}
        - {downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}}
    - {name: host, hostPath: {path: /var, type: Directory}}
    - {name: claim, persistentVolumeClaim: {claimName: x}}
- apiVersion: v1
  kind: Service
  metadata: {name: x, namespace: default}
  spec:
    type: LoadBalancer
    selector: {app: web}
    ports: [{name: http, port: 80, targetPort: http, protocol: TCP, nodePort: 30080, appProtocol: kubernetes.io/h2c}]
    externalIPs: [192.0.2.9]
    sessionAffinity: ClientIP
    sessionAffinityConfig: {clientIP: {timeoutSeconds: 10}}
    externalTrafficPolicy: Local
    internalTrafficPolicy: Cluster
    ipFamilyPolicy: SingleStack
    loadBalancerSourceRanges: [192.0.2.0/24]
- apiVersion: v1
  kind: ConfigMap
  metadata: {name: x, namespace: default}
  data: {a: b}
  binaryData: {c: AAEC}
- {apiVersion: v1, kind: Secret, metadata: {name: x, namespace: default}, type: Opaque, data: {a: Yg==}, stringData: {c: d}}
- {apiVersion: v1, kind: Namespace, metadata: {name: x, labels: {a: b}}}
- apiVersion: v1
  kind: Node
  metadata: {name: x, labels: {kubernetes.io/hostname: x}}
  spec: {podCIDR: 10.200.9.0/24, podCIDRs: [10.200.9.0/24], unschedulable: true, taints: [{key: k, value: v, effect: NoSchedule}]}
- apiVersion: v1
  kind: PersistentVolume
  metadata: {name: x}
  spec:
    capacity: {storage: 1Gi}
    accessModes: [ReadWriteOnce]
    persistentVolumeReclaimPolicy: Retain
    storageClassName: fast
    local: {path: /mnt}
    nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [n]}]}]}}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {name: x, namespace: default}
  spec: {accessModes: [ReadWriteOnce], storageClassName: fast, resources: {requests: {storage: 1Gi}}, selector: {matchLabels: {a: b}}, volumeMode: Filesystem}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: x, namespace: default}, secrets: [{name: s}], imagePullSecrets: [{name: p}], automountServiceAccountToken: false}
- apiVersion: v1
  kind: Endpoints
  metadata: {name: x, namespace: default}
  subsets: [{addresses: [{ip: 10.2.3.4, nodeName: n, targetRef: {kind: Pod, name: p}}], ports: [{name: http, port: 80, protocol: TCP}]}]
- apiVersion: v1
  kind: LimitRange
  metadata: {name: x, namespace: default}
  spec: {limits: [{type: Container, max: {cpu: "2"}, min: {cpu: 10m}, default: {cpu: "1"}, defaultRequest: {cpu: 100m}, maxLimitRequestRatio: {cpu: "20"}}]}
- apiVersion: v1
  kind: ResourceQuota
  metadata: {name: x, namespace: quiet}
  spec: {hard: {pods: "9", requests.cpu: "4"}, scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: In, values: [high]}]}}
- apiVersion: v1
  kind: Event
  metadata: {name: x, namespace: default}
  involvedObject: {kind: Pod, namespace: default, name: p}
  reason: Tried
  message: text
  type: Normal
  count: 2
  firstTimestamp: "2026-01-01T00:00:00Z"
  lastTimestamp: "2026-01-01T00:00:01Z"
- apiVersion: v1
  kind: ReplicationController
  metadata: {name: x, namespace: default}
  spec: {replicas: 1, selector: {a: b}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: x, namespace: default}
  spec:
    replicas: 2
    revisionHistoryLimit: 3
    progressDeadlineSeconds: 60
    minReadySeconds: 1
    selector: {matchLabels: {a: b}, matchExpressions: [{key: a, operator: In, values: [b, c]}]}
    strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 25%, maxUnavailable: 1}}
    template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i, ports: [{containerPort: 80}]}]}}
- apiVersion: apps/v1
  kind: ReplicaSet
  metadata: {name: x, namespace: default}
  spec: {replicas: 1, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: x, namespace: default}
  spec:
    serviceName: s
    replicas: 1
    podManagementPolicy: Parallel
    ordinals: {start: 1}
    updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 1}}
    persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Retain}
    selector: {matchLabels: {a: b}}
    template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}
    volumeClaimTemplates: [{metadata: {name: d}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}]
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: x, namespace: default}
  spec:
    selector: {matchLabels: {a: b}}
    updateStrategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 10%}}
    template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}
- {apiVersion: apps/v1, kind: ControllerRevision, metadata: {name: x, namespace: default}, revision: 1, data: {a: [1, {b: null}]}}
- apiVersion: batch/v1
  kind: Job
  metadata: {name: x, namespace: default}
  spec:
    completions: 3
    parallelism: 2
    completionMode: Indexed
    backoffLimitPerIndex: 1
    maxFailedIndexes: 1
    activeDeadlineSeconds: 100
    ttlSecondsAfterFinished: 5
    podReplacementPolicy: Failed
    podFailurePolicy: {rules: [{action: FailJob, onExitCodes: {containerName: c, operator: In, values: [1, 2]}}, {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}]}
    successPolicy: {rules: [{succeededIndexes: 0-1, succeededCount: 1}]}
    template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}
- apiVersion: batch/v1
  kind: CronJob
  metadata: {name: x, namespace: default}
  spec:
    schedule: "*/5 1-3 * jan mon-fri"
    timeZone: Europe/Berlin
    concurrencyPolicy: Forbid
    startingDeadlineSeconds: 10
    jobTemplate: {spec: {template: {spec: {restartPolicy: OnFailure, containers: [{name: c, image: i}]}}}}
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: x, namespace: default}
  spec:
    scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: x}
    minReplicas: 1
    maxReplicas: 5
    metrics:
    - {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}
    - {type: Pods, pods: {metric: {name: m, selector: {matchLabels: {a: b}}}, target: {type: AverageValue, averageValue: 10m}}}
    behavior: {scaleDown: {stabilizationWindowSeconds: 3, selectPolicy: Min, policies: [{type: Percent, value: 10, periodSeconds: 60}]}}
- {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: x, namespace: default}, spec: {minAvailable: 50%, selector: {matchLabels: {a: b}}, unhealthyPodEvictionPolicy: AlwaysAllow}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: x, namespace: default}
  spec:
    ingressClassName: c
    defaultBackend: {service: {name: s, port: {number: 80}}}
    tls: [{hosts: [a.example], secretName: t}]
    rules: [{host: "*.a.example", http: {paths: [{path: /p, pathType: Prefix, backend: {service: {name: s, port: {name: http}}}}]}}]
- {apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: x}, spec: {controller: example.com/c, parameters: {apiGroup: g.example, kind: K, name: n, scope: Namespace, namespace: default}}}
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: {name: x, namespace: default}
  spec:
    podSelector: {matchLabels: {a: b}}
    policyTypes: [Ingress, Egress]
    ingress: [{from: [{ipBlock: {cidr: 10.0.0.0/8, except: [10.1.0.0/16]}}, {namespaceSelector: {}, podSelector: {}}], ports: [{port: 80, endPort: 90, protocol: TCP}]}]
    egress: [{to: [{podSelector: {matchLabels: {c: d}}}], ports: [{port: dns, protocol: UDP}]}]
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {name: x, namespace: default}
  addressType: IPv4
  endpoints: [{addresses: [10.1.2.3], conditions: {ready: true, serving: true, terminating: false}, nodeName: n, zone: z, hints: {forZones: [{name: z}]}}]
  ports: [{name: http, port: 80, protocol: TCP, appProtocol: http}]
- {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: x, namespace: default}, spec: {holderIdentity: h, leaseDurationSeconds: 15, leaseTransitions: 1, acquireTime: "2026-01-01T00:00:00.000000Z", renewTime: "2026-01-01T00:00:01.000001Z"}}
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: x}, provisioner: example.com/p, parameters: {a: b}, reclaimPolicy: Delete, volumeBindingMode: WaitForFirstConsumer, allowVolumeExpansion: true, mountOptions: [ro], allowedTopologies: [{matchLabelExpressions: [{key: z, values: [a]}]}]}
- {apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: x}, handler: runc, overhead: {podFixed: {cpu: 1m}}, scheduling: {nodeSelector: {a: b}, tolerations: [{operator: Exists}]}}
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: x}, value: 7, preemptionPolicy: Never, description: text}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: x, namespace: default}, rules: [{apiGroups: [""], resources: [pods], resourceNames: [a], verbs: [get]}]}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: x}, rules: [{nonResourceURLs: [/metrics], verbs: [get]}], aggregationRule: {clusterRoleSelectors: [{matchLabels: {a: b}}]}}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: x, namespace: default}, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: x}, subjects: [{kind: User, apiGroup: rbac.authorization.k8s.io, name: u}, {kind: ServiceAccount, name: d, namespace: default}]}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: x}, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}, subjects: [{kind: Group, apiGroup: rbac.authorization.k8s.io, name: g}]}
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingWebhookConfiguration
  metadata: {name: x}
  webhooks:
  - name: a.example.com
    clientConfig: {service: {name: s, namespace: default, path: /p, port: 443}}
    rules: [{apiGroups: [never.example], apiVersions: [v1], operations: [CREATE], resources: [things], scope: Namespaced}]
    sideEffects: None
    admissionReviewVersions: [v1]
    failurePolicy: Ignore
    timeoutSeconds: 1
    namespaceSelector: {matchLabels: {never: here}}
    objectSelector: {matchExpressions: [{key: a, operator: DoesNotExist}]}
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: things.fuzz.example}
  spec:
    group: fuzz.example
    scope: Namespaced
    names: {plural: things, singular: thing, kind: Thing, listKind: ThingList, shortNames: [th], categories: [all]}
    versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}, scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas, labelSelectorPath: .status.selector}}
      additionalPrinterColumns: [{name: Size, type: integer, jsonPath: .spec.size, priority: 1}]
      selectableFields: [{jsonPath: .spec.colour}]
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              required: [size]
              properties:
                size: {type: integer, minimum: 0, maximum: 9, default: 1}
                colour: {type: string, enum: [red, blue]}
                replicas: {type: integer}
                any: {x-kubernetes-int-or-string: true}
                free: {type: object, x-kubernetes-preserve-unknown-fields: true}
                list: {type: array, items: {type: object, properties: {k: {type: string}}, required: [k]}, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k]}
              x-kubernetes-validations: [{rule: "self.size < 8 || has(self.colour)", message: too big}]
            status: {type: object, properties: {replicas: {type: integer}, selector: {type: string}}}
- apiVersion: networking.k8s.io/v1
  kind: ServiceCIDR
  metadata: {name: x, labels: {a: b}}
  spec: {cidrs: [10.99.0.0/24, "fd00::/108"]}
- apiVersion: networking.k8s.io/v1
  kind: IPAddress
  metadata: {name: 10.98.0.1, labels: {a: b}}
  spec: {parentRef: {group: example.com, resource: gateways, namespace: default, name: g}}
- apiVersion: admissionregistration.k8s.io/v1
  kind: MutatingAdmissionPolicy
  metadata: {name: x}
  spec:
    failurePolicy: Ignore
    reinvocationPolicy: IfNeeded
    paramKind: {apiVersion: v1, kind: ConfigMap}
    matchConstraints:
      matchPolicy: Exact
      namespaceSelector: {matchExpressions: [{key: a, operator: In, values: [b]}]}
      resourceRules: [{operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: [pods], resourceNames: [p], scope: Namespaced}]
    matchConditions: [{name: c, expression: "object.metadata.name != ''"}]
    variables: [{name: v, expression: "1 + 1"}]
    mutations:
    - patchType: ApplyConfiguration
      applyConfiguration: {expression: "Object{metadata: Object.metadata{labels: {'a': string(variables.v)}}}"}
    - patchType: JSONPatch
      jsonPatch: {expression: "[JSONPatch{op: 'add', path: '/metadata/labels/b', value: 'c'}]"}
