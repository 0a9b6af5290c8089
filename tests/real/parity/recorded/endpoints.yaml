# Recorded from kubelet v1.37.0-rc.1 on containerd://1.7.24.
endpoint-after-the-end:
  1 endpoints: 'ready serving: POD-IP NODE 8080'
  2 endpoints: 'none: no address'
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
endpoint-during-init:
  1 endpoints: 'unready: POD-IP NODE 8080'
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized False ContainersNotInitialized containers with incomplete status: [i]; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  i: running; 0 restarts; started imageID containerID
  c: 'waiting PodInitializing; 0 restarts; '
  events: i:Created i:Pulled i:Started
endpoint-of-sidecar:
  1 endpoints: 'ready serving: POD-IP NODE 8080'
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  side: running; 0 restarts; ready started imageID containerID
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started side:Created side:Pulled side:Started
endpoint-on-the-node:
  1 endpoints: 'ready serving: NODE-IP NODE 18083'
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
endpoint-ready:
  1 endpoints: 'ready serving: POD-IP NODE 8080'
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
endpoint-turns-unready:
  1 endpoints: 'ready serving: POD-IP NODE 8080'
  2 endpoints: 'unready: POD-IP NODE 8080'
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: running; 0 restarts; started imageID containerID
  events: c!:Unhealthy c:Created c:Pulled c:Started
endpoint-while-terminating:
  1 endpoints: 'serving terminating: POD-IP NODE 8080'
  2 endpoints: 'terminating: POD-IP NODE 8080'
  3 endpoints: 'none: no address'
  events: c!:Unhealthy c:Created c:Killing c:Pulled c:Started
endpoint-with-gate:
  1 endpoints: 'unready: POD-IP NODE 8080'
  2 endpoints: 'ready serving: POD-IP NODE 8080'
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True; example.org/a True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
endpoint-with-name:
  1 endpoints: 'ready: POD-IP me NODE 8080'
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized False ContainersNotInitialized containers with incomplete status: [i]; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  i: running; 0 restarts; started imageID containerID
  c: 'waiting PodInitializing; 0 restarts; '
  events: i:Created i:Pulled i:Started
