# Recorded from kubelet v1.37.0-rc.1 on containerd://1.7.24.
claim-absent:
  pod: Pending BestEffort
  has: hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ContainerCreating; 0 restarts; '
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: pod!:FailedMount
claim-local:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    0
    written
  events: c:Created c:Pulled c:Started pod!:FailedMount
claim-of-its-own:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    755 0:0
    in memory
     rw
  events: c:Created c:Pulled c:Started pod!:FailedMount
claim-read-only:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    755 0:0
    in memory
     ro
  events: c:Created c:Pulled c:Started pod!:FailedMount
configmap:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    . 777 0:0 4096
    ..data 755 0:0 4096
    a 644 0:0 1
    b.c 644 0:0 1
    x 644 0:0 2
    'a' -> '..data/a'
    'b.c' -> '..data/b.c'
    'x' -> '..data/x'
    touch: x: Read-only file system
  events: c:Created c:Pulled c:Started
configmap-absent:
  pod: Pending BestEffort
  has: hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ContainerCreating; 0 restarts; '
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: pod!:FailedMount
configmap-changes:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}, {"mountPath": "/file", "name": "v"}]'
  c.log: |-
    added
    k
    old
  events: c:Created c:Pulled c:Started
configmap-comes-late:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: late
  events: c:Created c:Pulled c:Started pod!:FailedMount
configmap-deleted:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 1 restarts; imageID containerID
  c.last: terminated 1 Error
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}, {"mountPath": "/d", "name": "d"}]'
  c.log: old
  events: c:Created c:Pulled c:Started pod!:FailedMount
configmap-group:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    . 2777 0:2000 4096
    ..data 2755 0:2000 4096
    d 2755 0:2000 4096
    d/a 440 0:2000 1
    'd' -> '..data/d'
    touch: x: Read-only file system
  events: c:Created c:Pulled c:Started
configmap-items:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    . 777 0:0 4096
    ..data 755 0:0 4096
    again 0 0:0 1
    d 755 0:0 4096
    x 500 0:0 2
    d/a 500 0:0 1
    'again' -> '..data/again'
    'd' -> '..data/d'
    'x' -> '..data/x'
    touch: x: Read-only file system
  events: c:Created c:Pulled c:Started
configmap-no-key:
  pod: Pending BestEffort
  has: hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ContainerCreating; 0 restarts; '
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: pod!:FailedMount
configmap-optional:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: c:Created c:Pulled c:Started
configmap-optional-key:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    a
  events: c:Created c:Pulled c:Started
csi-all-fields:
  pod: Pending BestEffort
  has: hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ContainerCreating; 0 restarts; '
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: pod!:FailedMount
csi-no-driver:
  pod: Pending BestEffort
  has: hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ContainerCreating; 0 restarts; '
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: pod!:FailedMount
downward:
  pod: Succeeded Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.resources: '{"limits": {"memory": "32Mi"}, "requests": {"memory": "32Mi"}}'
  c.allocatedResources: '{"memory": "32Mi"}'
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    a="1"
    b="2"
    1
    downward
    32
    odd="a\"b\\c\nd\teé\x01"
    400
    tmpfs
  events: c:Created c:Pulled c:Started
downward-changes:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: a="new"
  events: c:Created c:Pulled c:Started
downward-source:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    kubernetes.io/config.seen
    kubernetes.io/config.source
  events: c:Created c:Pulled c:Started
empty-dir:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    777 0:0
     rw
  events: c:Created c:Pulled c:Started
empty-dir-group:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    2777 0:2000
     rw
  events: c:Created c:Pulled c:Started
empty-dir-keeps-mode:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  i.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    1770 5:6
     rw
  events: c:Created c:Pulled c:Started i:Created i:Pulled i:Started
empty-dir-memory:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    1777 0:0
    in memory
     rw
  events: c:Created c:Pulled c:Started
empty-dir-memory-group:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    3777 0:2000
    in memory
     rw
  events: c:Created c:Pulled c:Started
empty-dir-over-limit:
  pod: 'Failed BestEffort Evicted Usage of EmptyDir volume "v" exceeds the limit "1Mi". '
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  c: 'waiting ContainerCreating; 1 restarts; '
  c.last: terminated 137 ContainerStatusUnknown The container could not be located when the pod was deleted.  The container used to be Running
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: c:Created c:Killing c:Pulled c:Started pod!:Evicted
empty-dir-shared:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  i.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    shared
  events: c:Created c:Pulled c:Started i:Created i:Pulled i:Started
empty-dir-size:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    2048
  events: c:Created c:Pulled c:Started
empty-dir-size-of-pod:
  pod: Succeeded Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.resources: '{"limits": {"memory": "32Mi"}, "requests": {"memory": "32Mi"}}'
  c.allocatedResources: '{"memory": "32Mi"}'
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    32768
  events: c:Created c:Pulled c:Started
files-on-the-node:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}, {"mountPath": "/e", "name": "e"}, {"mountPath": "/m", "name": "m"}]'
  c.log: |
    containers
    containers/c
    volumes
    volumes/kubernetes.io~configmap
    volumes/kubernetes.io~configmap/m
    volumes/kubernetes.io~empty-dir
    volumes/kubernetes.io~empty-dir/e
    etc-hosts
  events: c:Created c:Pulled c:Started
host-path-absent:
  pod: Pending BestEffort
  has: hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ContainerCreating; 0 restarts; '
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: pod!:FailedMount
host-path-created:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    directory 755 0
  events: c:Created c:Pulled c:Started
host-path-device:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    character special file
  events: c:Created c:Pulled c:Started
host-path-file:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    NODE
  events: c:Created c:Pulled c:Started
host-path-file-created:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    regular empty file 644 0
  events: c:Created c:Pulled c:Started
host-path-no-group:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    755 0
  events: c:Created c:Pulled c:Started
host-path-socket:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    socket
  events: c:Created c:Pulled c:Started
host-path-unchecked:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    directory 755 0
  events: c:Created c:Pulled c:Started
host-path-wrong-type:
  pod: Pending BestEffort
  has: hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ContainerCreating; 0 restarts; '
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: pod!:FailedMount
iscsi-claim-no-target:
  1 pod: Pending BestEffort
  1 has: hostIP startTime observedGeneration
  1 conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  1 c: 'waiting ContainerCreating; 0 restarts; '
  1 c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: pod!:FailedMount
iscsi-no-target:
  1 pod: Pending BestEffort
  1 has: hostIP startTime observedGeneration
  1 conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  1 c: 'waiting ContainerCreating; 0 restarts; '
  1 c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: pod!:FailedMount
log-links:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/var/log", "name": "v", "readOnly": true, "recursiveReadOnly": "Disabled"}]'
  c.log: |
    one
    '/var/log/containers/log-links_NAMESPACE_c-ID.log' -> '/var/log/pods/NAMESPACE_log-links_UID/c/0.log'
    0.log
  events: c:Created c:Pulled c:Started
nested:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v/tls", "name": "s"}, {"mountPath": "/v", "name": "v"}, {"mountPath": "/v/deep/er", "name": "e"}]'
  c.log: |
    /v:
    a
    b.c
    deep
    tls
    x

    /v/deep/er:

    /v/tls:
    user
    word
  events: c:Created c:Pulled c:Started
nfs-claim-no-server:
  1 pod: Pending BestEffort
  1 has: hostIP startTime observedGeneration
  1 conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  1 c: 'waiting ContainerCreating; 0 restarts; '
  1 c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: pod!:FailedMount
nfs-no-server:
  1 pod: Pending BestEffort
  1 has: hostIP startTime observedGeneration
  1 conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  1 c: 'waiting ContainerCreating; 0 restarts; '
  1 c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: pod!:FailedMount
own-hosts-file:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/etc/hosts", "name": "v"}]'
  c.log: '1'
  events: c:Created c:Pulled c:Started
projected:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    . 1777 0:0 160
    ..data 755 0:0 120
    a 440 0:0 1
    b.c 440 0:0 1
    d 755 0:0 80
    x 440 0:0 2
    d/name 440 0:0 9
    d/u 400 0:0 2
    'a' -> '..data/a'
    'b.c' -> '..data/b.c'
    'd' -> '..data/d'
    'x' -> '..data/x'
    in memory
    touch: x: Read-only file system
  events: c:Created c:Pulled c:Started
projected-empty:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: c:Created c:Pulled c:Started
projected-items:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    . 1777 0:0 100
    ..data 755 0:0 60
    d 755 0:0 60
    d/a 644 0:0 1
    'd' -> '..data/d'
    in memory
    touch: x: Read-only file system
  events: c:Created c:Pulled c:Started
propagation:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    master
  events: c:Created c:Pulled c:Started
read-only-if-possible:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v", "readOnly": true, "recursiveReadOnly": "Disabled"}]'
  c.log: |
    777 0:0
     ro
  events: c:Created c:Pulled c:Started
read-only-mount:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v", "readOnly": true, "recursiveReadOnly": "Disabled"}]'
  c.log: |
    777 0:0
     ro
  events: c:Created c:Pulled c:Started
read-only-recursive:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting CreateContainerConfigError failed to resolve recursive read-only mode: volume "v" requested recursive read-only mode, but it is not supported by the runtime; 0 restarts; '
  c.volumeMounts: '[{"mountPath": "/v", "name": "v", "readOnly": true, "recursiveReadOnly": "Disabled"}]'
  events: c!:Failed c:Pulled
relative-mount-path:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "v", "name": "v"}]'
  c.log: |
    777 0:0
     rw
  events: c:Created c:Pulled c:Started
secret:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    . 1777 0:0 120
    ..data 755 0:0 80
    user 644 0:0 2
    word 644 0:0 4
    'user' -> '..data/user'
    'word' -> '..data/word'
    in memory
    touch: x: Read-only file system
  events: c:Created c:Pulled c:Started
secret-absent:
  pod: Pending BestEffort
  has: hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ContainerCreating; 0 restarts; '
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: pod!:FailedMount
secret-changes:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: c:Created c:Pulled c:Started
secret-group:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    . 3777 0:2000 100
    ..data 2755 0:2000 60
    d 2755 0:2000 60
    d/u 440 0:2000 2
    'd' -> '..data/d'
    in memory
    touch: x: Read-only file system
  events: c:Created c:Pulled c:Started
secret-optional:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: c:Created c:Pulled c:Started
sub-path-absolute:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting CreateContainerConfigError error SubPath `/etc` must not be an absolute path; 0 restarts; '
  c.volumeMounts: '[{"mountPath": "/sub", "name": "v"}]'
  events: c!:Failed c:Pulled
sub-path-expression:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}, {"mountPath": "/sub", "name": "v"}]'
  c.log: |
    here-x
  events: c:Created c:Pulled c:Started
sub-path-link-outside:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  i.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c: 'waiting CreateContainerConfigError failed to prepare subPath for volumeMount "v" of container "c"; 0 restarts; '
  c.volumeMounts: '[{"mountPath": "/sub", "name": "v"}]'
  events: c!:Failed c:Pulled i:Created i:Pulled i:Started
sub-path-new:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}, {"mountPath": "/sub", "name": "v"}]'
  c.log: |
    /v/a 3777 0:2000
    /v/a/b 3777 0:2000
    /sub 3777 0:2000
  events: c:Created c:Pulled c:Started
sub-path-no-key:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/sub", "name": "v"}]'
  c.log: |
    directory
  events: c:Created c:Pulled c:Started
sub-path-unknown-variable:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting CreateContainerConfigError missing value for A, B; 0 restarts; '
  c.volumeMounts: '[{"mountPath": "/sub", "name": "v"}]'
  events: c!:Failed c:Pulled
token:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/var/run/secrets/kubernetes.io/serviceaccount", "name": "kube-api-access", "readOnly": true, "recursiveReadOnly": "Disabled"}]'
  c.log: |
    ca.crt 644 0:0
    namespace 644 0:0
    token 644 0:0
    NAMESPACEtmpfs
  events: c:Created c:Pulled c:Started
token-audience:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    "aud":["vault"]
    "pod":
  events: c:Created c:Pulled c:Started
token-of-user:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/var/run/secrets/kubernetes.io/serviceaccount", "name": "kube-api-access", "readOnly": true, "recursiveReadOnly": "Disabled"}]'
  c.log: |
    ca.crt 644 0:0
    namespace 644 0:0
    token 600 1000:0
    NAMESPACEtmpfs
  events: c:Created c:Pulled c:Started
token-of-user-and-group:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/var/run/secrets/kubernetes.io/serviceaccount", "name": "kube-api-access", "readOnly": true, "recursiveReadOnly": "Disabled"}]'
  c.log: |
    ca.crt 644 0:10000
    namespace 644 0:10000
    token 640 1000:10000
    NAMESPACEtmpfs
  events: c:Created c:Pulled c:Started
unused-volume:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
