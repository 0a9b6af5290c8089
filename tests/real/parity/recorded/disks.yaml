# Recorded from kubelet v1.37.0-rc.1 on containerd://1.7.24.
block-device:
  1 pod: Succeeded BestEffort
  1 has: podIP hostIP startTime observedGeneration
  1 conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  1 c: |-
    terminated 0 Completed block special file 7
    1048576
    before
    written; 0 restarts; imageID containerID
  journal: writer
  events: c:Created c:Pulled c:Started pod:SuccessfulMountVolume
block-device-read-only:
  1 pod: Succeeded BestEffort
  1 has: podIP hostIP startTime observedGeneration
  1 conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  1 c: |-
    terminated 0 Completed block special file 7
    1048576
    before; 0 restarts; imageID containerID
  journal: before
  events: c:Created c:Pulled c:Started pod:SuccessfulMountVolume
