# Recorded from kubelet v1.37.0-rc.1 on containerd://1.7.24.
best-effort:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    2
    -1
    100000
    9223372036854771712
    1000
  events: c:Created c:Pulled c:Started
burstable:
  pod: Succeeded Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.resources: '{"limits": {"cpu": "500m"}, "requests": {"cpu": "20m", "memory": "10Mi"}}'
  c.allocatedResources: '{"cpu": "20m", "memory": "10Mi"}'
  c.log: |
    20
    50000
    9223372036854771712
  events: c:Created c:Pulled c:Started
critical-pod:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    2
    -1
    9223372036854771712
  events: c:Created c:Pulled c:Started
extended-fits:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.resources: '{"limits": {"example.org/extended-fits": "1"}, "requests": {"example.org/extended-fits": "1"}}'
  c.allocatedResources: '{"example.org/extended-fits": "1"}'
  events: c:Created c:Pulled c:Started
extended-too-many:
  pod: 'Failed BestEffort OutOfexample.org/extended-too-many Pod was rejected: Node didn''t have enough resource: example.org/extended-too-many, requested: 2, used: N, capacity: N'
  has: startTime observedGeneration
  events: pod!:OutOfexample.org/extended-too-many
guaranteed:
  pod: Succeeded Guaranteed
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.resources: '{"limits": {"cpu": "100m", "memory": "32Mi"}, "requests": {"cpu": "100m", "memory": "32Mi"}}'
  c.allocatedResources: '{"cpu": "100m", "memory": "32Mi"}'
  c.log: |
    102
    10000
    33554432
  events: c:Created c:Pulled c:Started
out-of-memory:
  pod: Failed Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  c: terminated 137 OOMKilled; 0 restarts; imageID containerID
  c.resources: '{"limits": {"memory": "16Mi"}, "requests": {"memory": "16Mi"}}'
  c.allocatedResources: '{"memory": "16Mi"}'
  events: c:Created c:Pulled c:Started
overhead:
  pod: Succeeded Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.resources: '{"limits": {"cpu": "500m", "memory": "32Mi"}, "requests": {"cpu": "10m", "memory": "32Mi"}}'
  c.allocatedResources: '{"cpu": "10m", "memory": "32Mi"}'
  c.volumeMounts: '[{"mountPath": "/groups", "name": "groups"}]'
  c.log: |
    20
    51000
    41943040
    4096
  events: c:Created c:Pulled c:Started
pod-cgroup:
  pod: Succeeded Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  i.resources: '{"limits": {"cpu": "700m", "memory": "20Mi"}, "requests": {"cpu": "40m", "memory": "20Mi"}}'
  i.allocatedResources: '{"cpu": "40m", "memory": "20Mi"}'
  i.volumeMounts: '[{"mountPath": "/groups", "name": "groups"}]'
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.resources: '{"limits": {"cpu": "500m", "memory": "32Mi"}, "requests": {"cpu": "10m", "memory": "32Mi"}}'
  c.allocatedResources: '{"cpu": "10m", "memory": "32Mi"}'
  c.volumeMounts: '[{"mountPath": "/groups", "name": "groups"}]'
  c.log: |
    40
    70000
    33554432
    4096
  events: c:Created c:Pulled c:Started i:Created i:Pulled i:Started
pod-level:
  pod: Succeeded Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    512
    50000
    67108864
  events: c:Created c:Pulled c:Started
pod-level-and-own:
  pod: Succeeded Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.resources: '{"limits": {"memory": "32Mi"}, "requests": {"cpu": "10m", "memory": "32Mi"}}'
  c.allocatedResources: '{"cpu": "10m", "memory": "32Mi"}'
  c.log: |
    10
    50000
    33554432
  events: c:Created c:Pulled c:Started
preempted-by-critical-pod:
  pod: Failed BestEffort Preempting Preempted in order to admit critical pod
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; DisruptionTarget True TerminationByKubelet Pod was preempted by Kubelet to accommodate a critical pod.; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  c: terminated 143 Error; 0 restarts; imageID containerID
  c.resources: '{"limits": {"example.org/preempted-by-critical-pod": "1"}, "requests": {"example.org/preempted-by-critical-pod": "1"}}'
  c.allocatedResources: '{"example.org/preempted-by-critical-pod": "1"}'
  events: c:Created c:Killing c:Pulled c:Started pod!:Preempting
resize-down:
  pod: Running Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  c.resources: '{"limits": {"cpu": "400m", "memory": "24Mi"}, "requests": {"cpu": "5m", "memory": "20Mi"}}'
  c.allocatedResources: '{"cpu": "5m", "memory": "20Mi"}'
  c.log: |
    5
    40000
    25165824
    end
  events: c:Created c:Pulled c:Started pod:ResizeCompleted pod:ResizeStarted
resize-sidecar:
  pod: Running Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  side: running; 0 restarts; ready started imageID containerID
  side.resources: '{"limits": {"cpu": "500m", "memory": "64Mi"}, "requests": {"cpu": "10m", "memory": "20Mi"}}'
  side.allocatedResources: '{"cpu": "10m", "memory": "20Mi"}'
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started pod:ResizeCompleted pod:ResizeStarted side:Created side:Pulled side:Started
resize-up:
  pod: Running Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  c.resources: '{"limits": {"cpu": "600m", "memory": "64Mi"}, "requests": {"cpu": "20m", "memory": "20Mi"}}'
  c.allocatedResources: '{"cpu": "20m", "memory": "20Mi"}'
  c.log: |
    20
    60000
    67108864
    end
  events: c:Created c:Pulled c:Started pod:ResizeCompleted pod:ResizeStarted
resize-with-restart:
  pod: Running Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 0 Completed
  c.resources: '{"limits": {"cpu": "500m", "memory": "64Mi"}, "requests": {"cpu": "10m", "memory": "20Mi"}}'
  c.allocatedResources: '{"cpu": "10m", "memory": "20Mi"}'
  c.log: |
    10
    50000
    67108864
    end
  events: c:Created c:Killing c:Pulled c:Started pod:ResizeCompleted pod:ResizeStarted
tiny-cpu:
  pod: Succeeded Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.resources: '{"requests": {"cpu": "1m"}}'
  c.allocatedResources: '{"cpu": "1m"}'
  c.log: |
    2
    -1
    9223372036854771712
  events: c:Created c:Pulled c:Started
zero-limits:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.resources: '{"limits": {"cpu": "0", "memory": "0"}, "requests": {"cpu": "0", "memory": "0"}}'
  c.allocatedResources: '{"cpu": "0", "memory": "0"}'
  c.log: |
    2
    -1
    100000
    9223372036854771712
    1000
  events: c:Created c:Pulled c:Started
zero-request:
  pod: Succeeded Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.resources: '{"limits": {"cpu": "500m"}, "requests": {"cpu": "0"}}'
  c.allocatedResources: '{"cpu": "0"}'
  c.log: |
    2
    50000
    9223372036854771712
  events: c:Created c:Pulled c:Started
