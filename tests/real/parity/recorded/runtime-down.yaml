# Recorded from kubelet v1.34.3 on containerd://1.7.24.
crashes-without-runtime:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 255 Unknown
  c.volumeMounts: '[{"mountPath": "/g", "name": "g"}]'
  events: c:Created c:Pulled c:Started
deleted-without-runtime:
  journal: |
    signal
  events: c:Created c:Killing c:Pulled c:Started
ends-without-runtime:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False; PodScheduled True; Ready False PodFailed
  c: terminated 255 Unknown; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/g", "name": "g"}]'
  events: c:Created c:Pulled c:Started
init-ends-without-runtime:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  i: terminated 0 Completed; 1 restarts; ready imageID containerID
  i.volumeMounts: '[{"mountPath": "/g", "name": "g"}]'
  c: running; 0 restarts; ready started imageID containerID
  c.volumeMounts: '[{"mountPath": "/g", "name": "g"}]'
  events: c:Created c:Pulled c:Started i:Created i:Pulled i:Started
new-image-without-runtime:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 143 Error
  events: c:Created c:Killing c:Pulled c:Started
probed-without-runtime:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
runs-without-runtime:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  c.volumeMounts: '[{"mountPath": "/g", "name": "g"}]'
  c.log: |
    before
    after
  events: c:Created c:Pulled c:Started
