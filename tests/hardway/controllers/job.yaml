level: nodes
without: [job]
steps:
- apply:
    apiVersion: batch/v1
    kind: Job
    metadata: {name: work}
    spec:
      completions: 3
      parallelism: 2
      template:
        spec: {restartPolicy: Never, containers: [{name: main, image: any, command: [sh, -c, exit 0]}]}
  until: {apiVersion: batch/v1, kind: Job, metadata: {name: work}, status: {conditions: [{type: Complete}]}}
- apply:
    apiVersion: batch/v1
    kind: Job
    metadata: {name: long}
    spec:
      completionMode: Indexed
      completions: 2
      parallelism: 2
      template:
        spec: {restartPolicy: Never, containers: [{name: main, image: any}]}
  until: {apiVersion: batch/v1, kind: Job, metadata: {name: long}, status: {ready: 2}}
- patch: {apiVersion: batch/v1, kind: Job, metadata: {name: long}, spec: {suspend: true}}
- patch: {apiVersion: batch/v1, kind: Job, metadata: {name: long}, spec: {suspend: false}}
  until: {apiVersion: batch/v1, kind: Job, metadata: {name: long}, status: {ready: 2}}
- delete:
  - {apiVersion: batch/v1, kind: Job, metadata: {name: work}}
  - {apiVersion: batch/v1, kind: Job, metadata: {name: long}}
