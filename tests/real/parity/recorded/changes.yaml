# Recorded from kubelet v1.37.0-rc.1 on containerd://1.7.24.
key-deleted:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 1 restarts; imageID containerID
  c.last: terminated 1 Error
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}, {"mountPath": "/d", "name": "d"}]'
  c.log: |
    |old
  events: c:Created c:Pulled c:Started pod!:FailedMount
optional-appears:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: late
  events: c:Created c:Pulled c:Started
optional-deleted:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: c:Created c:Pulled c:Started
projected-changes:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    a
    b.c
    k
    x
  events: c:Created c:Pulled c:Started
sandbox-killed:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  i: terminated 0 Completed; 1 restarts; ready imageID containerID
  i.last: terminated 0 Completed
  i.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 143 Error
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  c.log: |
    init
    init
  events: c:Created c:Killing c:Pulled c:Started i:Created i:Pulled i:Started pod:SandboxChanged
sandbox-killed-never:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  c: terminated 143 Error; 0 restarts; imageID containerID
  events: c:Created c:Killing c:Pulled c:Started
sandbox-killed-one-done:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [other]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [other]'
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 143 Error
  other: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Killing c:Pulled c:Started other:Created other:Pulled other:Started pod:SandboxChanged
secret-deleted:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 1 restarts; imageID containerID
  c.last: terminated 1 Error
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}, {"mountPath": "/d", "name": "d"}]'
  c.log: |
    |old
  events: c:Created c:Pulled c:Started pod!:FailedMount
service-appears:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 1 restarts; imageID containerID
  c.last: terminated 1 Error
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  c.log: |
    81
  events: c:Created c:Pulled c:Started
sub-path-changes:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 1 restarts; imageID containerID
  c.last: terminated 1 Error
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}, {"mountPath": "/v", "name": "v"}, {"mountPath": "/file", "name": "v"}]'
  c.log: new
  events: c:Created c:Pulled c:Started
variable-changes:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 1 restarts; imageID containerID
  c.last: terminated 1 Error
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  c.log: |
    new|
  events: c:Created c:Pulled c:Started
variable-deleted:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: waiting CreateContainerConfigError configmap "variable-deleted" not found; 0 restarts; imageID containerID
  c.last: terminated 1 Error
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  events: c!:Failed c:Created c:Pulled c:Started
