# The real server stores these for test_backups.py. TRAP is a port on loopback that counts connections.
{apiVersion: v1, kind: ServiceAccount, metadata: {name: default}, automountServiceAccountToken: false}
---
{apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {password: größe, empty: ""}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {a: ""}}, data: {a: "b\n"}, binaryData: {b: AP8=}}
---
{apiVersion: v1, kind: Service, metadata: {name: a}, spec: {type: NodePort, ports: [{port: 80, nodePort: 30080}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: headless}, spec: {clusterIP: None}}
---
{apiVersion: v1, kind: Service, metadata: {name: trap}, spec: {type: ExternalName, externalName: localhost}}
---
{apiVersion: v1, kind: Endpoints, metadata: {name: a}}
---
apiVersion: v1
kind: Node
metadata: {name: a}
status: {addresses: [{type: InternalIP, address: 127.0.0.1}], daemonEndpoints: {kubeletEndpoint: {Port: TRAP}}}
---
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: Pod
    metadata: {name: a}
    spec: &pod
      nodeName: a
      securityContext: {runAsUser: 0}
      volumes: [{name: v, emptyDir: {}}]
      containers:
        - {name: c, image: i, env: [{name: E}], resources: {limits: {cpu: 1500m}}, readinessProbe: {httpGet: {port: web}}}
  - {apiVersion: v1, kind: PodTemplate, metadata: {name: a}, template: &template {metadata: {labels: {a: b}}, spec: *pod}}
  - {apiVersion: v1, kind: ReplicationController, metadata: {name: a}, spec: {replicas: 0, template: *template}}
  - {apiVersion: apps/v1, kind: Deployment, metadata: {name: a}, spec: &set {selector: {matchLabels: {a: b}}, template: *template}}
  - {apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: a}, spec: *set}
  - {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: a}, spec: *set}
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: a}
    spec: &claim {accessModes: [ReadWriteOnce], storageClassName: "", resources: {requests: {storage: 1Gi}}}
  - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: a}, spec: {<<: *set, volumeClaimTemplates: [{metadata: {name: d}, spec: *claim}]}}
  - {apiVersion: batch/v1, kind: Job, metadata: {name: a}, spec: &job {backoffLimit: 0, template: {spec: {<<: *pod, restartPolicy: Never}}}}
  - {apiVersion: batch/v1, kind: CronJob, metadata: {name: a}, spec: {schedule: "@daily", jobTemplate: {spec: *job}}}
---
{apiVersion: apps/v1, kind: ControllerRevision, metadata: {name: a}, revision: 0, data: {a: [1]}}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: a}, spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /a}}}
---
{apiVersion: v1, kind: Event, metadata: {name: a}, involvedObject: {kind: Pod, name: a, namespace: default}, reason: Seen}
---
{apiVersion: v1, kind: LimitRange, metadata: {name: a}, spec: {limits: [{type: Container, max: {cpu: 2}}]}}
---
{apiVersion: v1, kind: ResourceQuota, metadata: {name: a}, spec: {hard: {pods: 9}}}
---
{apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: {name: a}, spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}}
---
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: a}, spec: {maxUnavailable: 0, selector: {}}}
---
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: a}, spec: {controller: a.test/a}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: a}, spec: {defaultBackend: {service: {name: a, port: {number: 80}}}}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: a}, spec: {podSelector: {}, ingress: [{}]}}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: a}, addressType: IPv4, endpoints: []}
---
{apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: a}, handler: a}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: a}, provisioner: a.test}
---
{apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: {name: a}, spec: {drivers: []}}
---
{apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: a}, driverName: a.test, parameters: {a: b}}
---
{apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: a}, spec: {}}
---
{apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: a}, spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a}}]}}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: pears.a.test}
spec:
  group: a.test
  scope: Namespaced
  names: {kind: Pear, plural: pears}
  conversion: {strategy: Webhook, webhook: {conversionReviewVersions: [v1], clientConfig: {url: "https://127.0.0.1:TRAP"}}}
  versions:
    - &version
      name: v1
      served: true
      storage: true
      subresources: {status: {}}
      selectableFields: [{jsonPath: .size}]
      additionalPrinterColumns: [{name: Size, type: integer, jsonPath: .size}]
      schema: {openAPIV3Schema: {type: object, properties: {size: {type: integer, minimum: 0, default: 3}}}}
    - {<<: *version, name: v1beta1, storage: false, additionalPrinterColumns: []}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.b.test}
spec: {group: b.test, version: v1, groupPriorityMinimum: 1, versionPriority: 1, service: {namespace: default, name: trap, port: TRAP}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: a}
webhooks:
  - name: hook.a.test
    sideEffects: None
    failurePolicy: Ignore
    admissionReviewVersions: [v1]
    clientConfig: {url: "https://127.0.0.1:TRAP"}
    rules: [{apiGroups: ["*"], apiVersions: ["*"], operations: ["*"], resources: ["*/*"]}]
