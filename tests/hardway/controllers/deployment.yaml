level: nodes
without: [deployment, replicaset]
steps:
- apply:
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web}
    spec:
      replicas: 2
      revisionHistoryLimit: 1
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec: {containers: [{name: main, image: "web:1"}]}
  until: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, status: {availableReplicas: 2}}
- patch:
    {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {template: {spec: {containers: [{name: main, image: "web:2"}]}}}}
  until:
    {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, status: {observedGeneration: 2, replicas: 2, updatedReplicas: 2, availableReplicas: 2}}
- patch: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 1}}
  until: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, status: {replicas: 1}}
- delete: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}}
