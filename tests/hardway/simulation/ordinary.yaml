# Manifests as people write them. The generated user has none of these fields.
kind: Deployment
metadata: {name: shop}
spec:
  replicas: 3
  selector: {matchExpressions: [{key: app, operator: In, values: [shop]}]}
  template:
    metadata: {labels: {app: shop}}
    spec:
      initContainers: [{name: migrate, image: busybox, resources: {requests: {cpu: 2}}}]
      containers:
      - {name: web, image: nginx, readinessProbe: {httpGet: {port: 80}}}
      - {name: proxy, image: "example.com/mesh/proxy:1", ports: [{name: https, containerPort: 8443}]}
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: rack, whenUnsatisfiable: ScheduleAnyway, labelSelector: {}}
---
kind: PodDisruptionBudget
metadata: {name: shop}
spec: {maxUnavailable: 25%, selector: {matchLabels: {app: shop}}}
---
kind: HorizontalPodAutoscaler
metadata: {name: shop}
spec: {maxReplicas: 5, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: shop}}
---
kind: Service
metadata: {name: shop}
spec:
  type: LoadBalancer
  trafficDistribution: PreferSameNode
  externalIPs: [192.0.2.9]
  selector: {app: shop}
  ports: [{name: a, port: 443, targetPort: https}, {name: b, port: 80, targetPort: missing}]
---
kind: Service
metadata: {name: elsewhere}
spec: {type: ExternalName, externalName: example.com}
---
kind: Service
metadata: {name: db}
spec: {clusterIP: None, selector: {app: db}}
---
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  ordinals: {start: 1}
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: db, image: postgres}]}
---
kind: DaemonSet
metadata: {name: agent}
spec:
  updateStrategy: {type: OnDelete}
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec: {hostNetwork: true, tolerations: [{operator: Exists}], containers: [{name: agent, image: agent}]}
---
kind: Deployment
metadata: {name: crashing}
spec:
  selector: {matchLabels: {app: crashing}}
  template:
    metadata: {labels: {app: crashing}, annotations: {simulate.hardway.dev/exit: "1"}}
    spec: {containers: [{name: app, image: app}]}
---
kind: Deployment
metadata: {name: refused}
spec:
  selector: {matchLabels: {app: refused}}
  template:
    metadata: {labels: {app: refused}}
    spec: {serviceAccountName: missing, containers: [{name: app, image: app}]}
---
kind: Job
metadata: {name: queue}
spec:
  parallelism: 2
  ttlSecondsAfterFinished: 86400
  activeDeadlineSeconds: 3600
  template:
    spec: {restartPolicy: OnFailure, containers: [{name: work, image: busybox, command: [sh, -c, exit 0]}]}
---
kind: CronJob
metadata: {name: nightly}
spec:
  schedule: 0 3 * * *
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: work, image: busybox}]}}}}
---
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
kind: Pod
metadata: {name: without-volume}
spec: {volumes: [{name: data, persistentVolumeClaim: {claimName: data}}], containers: [{name: app, image: app}]}
---
kind: Pod
metadata: {name: without-secret}
spec:
  containers: [{name: app, image: app, env: [{name: A, valueFrom: {secretKeyRef: {name: missing, key: a}}}]}]
---
kind: Pod
metadata: {name: without-device}
spec: {containers: [{name: app, image: app, resources: {limits: {example.com/gpu: 1}}}]}
