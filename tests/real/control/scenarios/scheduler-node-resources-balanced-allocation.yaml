the-pod-goes-where-it-evens-out-the-use:
- nodes: {a: {cpu: 10, memory: 10Gi}, b: {cpu: 10, memory: 10Gi}}
- create Pod/a: {node: $ns-a, cpu: 5, memory: 1Gi}
- create Pod/b: {node: $ns-b, cpu: 1, memory: 5Gi}
- create Pod/p: {cpu: 4, memory: 1Mi}
- expect Pod/p: {node: $ns-b}

the-change-of-the-balance-counts:
  since: 36
  steps:
  - nodes: {a: {cpu: 10, memory: 10Gi}, b: {cpu: 10, memory: 10Gi}}
  - create Pod/a: {node: $ns-a, cpu: 1, memory: 7Gi}
  - create Pod/b: {node: $ns-b, cpu: 4, memory: 4Gi}
  - create Pod/p: {cpu: 1, memory: 1Mi}
  - expect Pod/p: {node: $ns-a}
