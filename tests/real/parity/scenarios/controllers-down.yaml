# A pod meets a taint while no controller can evict it, so the kubelet decides alone.
taint-not-tolerated:
  steps:
  - &stop {stop: controllers}
  - &taint {taints: [{key: a, value: b, effect: NoExecute}, {key: c, effect: NoSchedule}]}
  - &begin {begin: null}
  - ended
  - &untaint {taints: []}
  - &start {start: controllers}
taint-tolerated:
  pod: {tolerations: [{key: a, operator: Equal, value: b, effect: NoExecute, tolerationSeconds: 1000}]}
  steps: [*stop, *taint, *begin, ready, *untaint, *start]
