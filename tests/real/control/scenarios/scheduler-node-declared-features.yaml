a-pod-waits-for-a-node-that-declares-its-feature:
  differs: Kubernetes 1.34 has no such plugin
  steps:
  - nodes: [a]
  - create Pod/p:
      pod.restartPolicy: Never
      pod.containers.0.restartPolicy: Never
      pod.containers.0.restartPolicyRules: [{action: RestartAllContainers, exitCodes: {operator: In, values: [1]}}]
  - {expect Pod/p: {refusal: "*1 node(s) didn't match Pod's required features*"}, side: ours}
  - {status Node/$ns-a: {status.declaredFeatures: [RestartAllContainersOnContainerExits]}, side: ours}
  - expect Pod/p: {node: $ns-a}
