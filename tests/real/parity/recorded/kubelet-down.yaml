# Recorded from kubelet v1.34.3 on containerd://1.6.20.
configmap-changes-unseen:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: c:Created c:Pulled c:Started
configmap-deleted-unseen:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: c:Created c:Pulled c:Started pod!:FailedMount
container-removed:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
crashes-unseen:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 1 Error
  c.volumeMounts: '[{"mountPath": "/g", "name": "g"}]'
  events: c:Created c:Pulled c:Started
created-unseen:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
debugger-unseen:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  debug: terminated 0 Completed; 0 restarts; imageID containerID
  debug.log: |
    debugging
  events: c:Created c:Pulled c:Started debug:Created debug:Pulled debug:Started
deleted-by-force-unseen:
  journal: |
    signal
  events: c:Created c:Killing c:Pulled c:Started
deleted-unseen:
  journal: |
    hook
    signal
  events: c:Created c:Killing c:Pulled c:Started
ends-unseen:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False; PodScheduled True; Ready False PodFailed
  c: terminated 3 Error why; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/g", "name": "g"}]'
  events: c:Created c:Pulled c:Started
init-ends-unseen:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  i.volumeMounts: '[{"mountPath": "/g", "name": "g"}]'
  c: running; 0 restarts; ready started imageID containerID
  c.volumeMounts: '[{"mountPath": "/g", "name": "g"}]'
  events: c:Created c:Pulled c:Started i:Created i:Pulled i:Started
init-removed:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  c: running; 0 restarts; ready started imageID containerID
  i.log: unable to retrieve container logs for containerd://ID
  events: c:Created c:Pulled c:Started i:Created i:Pulled i:Started
kept-ended:
  pod: Failed BestEffort
  has: hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False; PodScheduled True; Ready False PodFailed
  c: terminated 3 Error why; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
kept-rejected:
  pod: 'Failed BestEffort NodeAffinity Pod was rejected: Predicate NodeAffinity failed: node(s) didn''t match Pod''s node affinity/selector'
  has: hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False; PodScheduled True; Ready False PodFailed
  c: 'terminated 137 ContainerStatusUnknown The container could not be located when the pod was terminated; 0 restarts; '
  events: pod!:NodeAffinity
kept-restart-count:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 1 Error
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  events: c:Created c:Pulled c:Started
kept-running:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  i.volumeMounts: '[{"mountPath": "/g", "name": "g"}, {"mountPath": "/m", "name": "m"}, {"mountPath": "/s", "name": "s"}, {"mountPath": "/v", "name": "v"}]'
  side: running; 0 restarts; ready started imageID containerID
  side.volumeMounts: '[{"mountPath": "/g", "name": "g"}, {"mountPath": "/m", "name": "m"}, {"mountPath": "/s", "name": "s"}, {"mountPath": "/v", "name": "v"}]'
  c: running; 0 restarts; ready started imageID containerID
  c.volumeMounts: '[{"mountPath": "/g", "name": "g"}, {"mountPath": "/m", "name": "m"}, {"mountPath": "/s", "name": "s"}, {"mountPath": "/v", "name": "v"}]'
  c.log: |
    kept
    me1end
  events: c:Created c:Pulled c:Started i:Created i:Pulled i:Started side:Created side:Pulled side:Started
kept-terminating:
  journal: |
    signal
    end
  events: c:Created c:Killing c:Pulled c:Started
new-image-unseen:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 143 Error
  events: c:Created c:Killing c:Pulled c:Started
pod-removed:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
pod-removed-never:
  pod: Failed BestEffort
  has: hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False; PodScheduled True; Ready False PodFailed
  c: 'terminated 137 ContainerStatusUnknown The container could not be located when the pod was terminated; 1 restarts; '
  c.last: terminated 137 ContainerStatusUnknown The container could not be located when the pod was deleted.  The container used to be Running
  events: c:Created c:Pulled c:Started
resized-unseen:
  pod: Running Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  c.resources: '{"limits": {"memory": "64Mi"}, "requests": {"memory": "20Mi"}}'
  c.allocatedResources: '{"memory": "20Mi"}'
  events: c:Created c:Pulled c:Started pod:ResizeCompleted
