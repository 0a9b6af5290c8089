# Recorded from kubelet v1.34.3 on containerd://1.6.20.
taint-not-tolerated:
  pod: 'Failed BestEffort TaintToleration Pod was rejected: Predicate TaintToleration failed: node(s) had taints that the pod didn''t tolerate'
  has: startTime observedGeneration
  events: pod!:TaintToleration
taint-tolerated:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
