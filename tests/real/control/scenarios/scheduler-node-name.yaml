a-pod-with-a-node-is-left-alone-and-counted:
- nodes: {a: {cpu: 1}}
- create Pod/placed: {cpu: 5, node: $ns-a}
- create Pod/p: {cpu: 100m}
- expect Pod/p: {refusal: "*1 Insufficient cpu*"}
- events Pod/placed: []

a-pod-counts-once-its-node-exists:
- create Pod/early: {cpu: 1, node: $ns-a}
- nodes: {a: {cpu: 1}}
- create Pod/p: {cpu: 1}
- expect Pod/p: {refusal: "*1 Insufficient cpu*"}

a-pod-deleted-while-its-node-was-gone-does-not-count:
- nodes: {a: {cpu: 1}}
- create Pod/old: {cpu: 1}
- expect Pod/old: {ready: true}
- delete Node/$ns-a
- delete Pod/old: {gracePeriodSeconds: 0}
- keep Pod: 0
- nodes: {a: {cpu: 1}}
- create Pod/p: {cpu: 1}
- expect Pod/p: {node: $ns-a}
