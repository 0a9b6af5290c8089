# Recorded from kubelet v1.34.3 on containerd://1.6.20.
ends-without-api:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False; PodScheduled True; Ready False PodFailed
  c: terminated 3 Error; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/g", "name": "g"}]'
  events: c:Created c:Pulled c:Started
initialized-without-api:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  i.volumeMounts: '[{"mountPath": "/g", "name": "g"}]'
  c: running; 0 restarts; ready started imageID containerID
  c.volumeMounts: '[{"mountPath": "/g", "name": "g"}]'
  events: c:Created c:Pulled c:Started i:Created i:Pulled i:Started
probed-without-api:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 143 Error
  c.volumeMounts: '[{"mountPath": "/g", "name": "g"}]'
  events: c!:Unhealthy c:Created c:Killing c:Pulled c:Started
restarts-without-api:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 1 Error
  c.volumeMounts: '[{"mountPath": "/g", "name": "g"}, {"mountPath": "/s", "name": "s"}, {"mountPath": "/var/run/secrets/kubernetes.io/serviceaccount", "name": "kube-api-access", "readOnly": true, "recursiveReadOnly": "Disabled"}]'
  c.log: |
    1 me
    ca.crt
    namespace
    token
  events: c:Created c:Pulled c:Started
runs-without-api:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
terminates-without-api:
  events: c:Created c:Killing c:Pulled c:Started
