a-pod-waits-for-a-node-that-declares-its-feature:
  since: 36
  steps:
  - nodes: [a]
  - create Pod/p:
      pod.restartPolicy: Never
      pod.containers.0.restartPolicy: Never
      pod.containers.0.restartPolicyRules: [{action: RestartAllContainers, exitCodes: {operator: In, values: [1]}}]
  - expect Pod/p: {refusal: "*1 node(s) didn't match Pod's required features*"}
  - status Node/$ns-a: {status.declaredFeatures: [RestartAllContainersOnContainerExits]}
  - expect Pod/p: {node: $ns-a}
