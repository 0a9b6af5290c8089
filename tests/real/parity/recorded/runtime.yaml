# Recorded from kubelet v1.37.0-rc.1 on containerd://1.7.24.
children-end-with-their-container:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    0
  events: c:Created c:Pulled c:Started i:Created i:Pulled i:Started
device-of-its-own:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    head: /dev/made: Operation not permitted
  events: c:Created c:Pulled c:Started
file-capability:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
inner-mount-first:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/conf/sub", "name": "inner"}, {"mountPath": "/conf/", "name": "outer"}]'
  c.log: '1'
  events: c:Created c:Pulled c:Started
sandbox-read-only:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |2
     / ro
     /proc/sys ro
     /sys ro
  events: c:Created c:Pulled c:Started
shared-memory:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    shared
  events: c:Created c:Pulled c:Started i:Created i:Pulled i:Started
signal-of-the-image:
  journal: |
    USR1
  events: c:Created c:Killing c:Pulled c:Started
volume-of-the-image:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    /data 750 1000
    /data/new 644 1000
    /data/old 600 1000
    /absent 755 0
  events: c:Created c:Pulled c:Started
working-dir-on-read-only-root:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    /work
  events: c:Created c:Pulled c:Started
working-dir-on-the-node:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  c: 'terminated 128 StartError failed to create containerd task: failed to create shim task: OCI runtime create failed: runc create failed: unable to start container process: current working directory is outside of container mount namespace root -- possible container breakout detected: unknown; 0 restarts; imageID containerID'
  events: c!:Failed c:Created c:Pulled
