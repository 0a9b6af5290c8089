# Recorded from kubelet v1.37.0-rc.1 on containerd://1.7.24.
combination-0:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v", "readOnly": true, "recursiveReadOnly": "Disabled"}]'
  c.log: |
    uid=0(root) gid=0(root) groups=0(root)
    touch: new: Read-only file system
    . 1777 0:0
    dir 755 0:0
    dir/name 644 0:0
    dir/token 644 0:0
  events: c:Created c:Pulled c:Started
combination-1:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v", "readOnly": true, "recursiveReadOnly": "Disabled"}]'
  c.log: |
    uid=0(root) gid=0(root) groups=0(root)
    touch: new: Read-only file system
    . 777 0:0
    dir 755 0:0
    dir/a 400 0:0
  events: c:Created c:Pulled c:Started
combination-10:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    uid=1000 gid=0(root) groups=0(root)
    touch: new: Read-only file system
    . 755 0:0
    name 755 0:0
  events: c:Created c:Pulled c:Started
combination-11:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    uid=0(root) gid=0(root) groups=0(root)
    . 777 0:0
    new 644 0:0
  events: c:Created c:Pulled c:Started
combination-12:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    uid=1000 gid=3000 groups=2000,3000
    touch: new: Read-only file system
    . 3777 0:2000
    dir 2755 0:2000
    dir/name 755 0:2000
  events: c:Created c:Pulled c:Started
combination-13:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v", "readOnly": true, "recursiveReadOnly": "Disabled"}]'
  c.log: |
    uid=0(root) gid=0(root) groups=0(root),2000
    touch: new: Read-only file system
    . 3777 0:2000
    dir 2755 0:2000
    dir/name 644 0:2000
    dir/token 640 0:2000
  events: c:Created c:Pulled c:Started
combination-14:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    uid=1000 gid=0(root) groups=0(root)
    touch: new: Read-only file system
    . 777 0:0
    dir 755 0:0
    dir/a 400 0:0
  events: c:Created c:Pulled c:Started
combination-15:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    uid=1000 gid=0(root) groups=0(root)
    touch: new: Read-only file system
    . 1777 0:0
    dir 755 0:0
    dir/u 600 0:0
  events: c:Created c:Pulled c:Started
combination-2:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v", "readOnly": true, "recursiveReadOnly": "Disabled"}]'
  c.log: |
    uid=1000 gid=0(root) groups=0(root)
    touch: new: Read-only file system
    . 1777 0:0
    dir 755 0:0
    dir/name 755 0:0
  events: c:Created c:Pulled c:Started
combination-3:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    uid=0(root) gid=0(root) groups=0(root)
    touch: new: Read-only file system
    . 1777 0:0
    dir 755 0:0
    dir/name 644 0:0
    dir/token 644 0:0
  events: c:Created c:Pulled c:Started
combination-4:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    uid=1000 gid=3000 groups=2000,3000
    touch: new: Read-only file system
    . 3777 0:2000
    dir 2755 0:2000
    dir/u 640 0:2000
  events: c:Created c:Pulled c:Started
combination-5:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    uid=1000 gid=3000 groups=2000,3000
    . 3777 0:2000
    new 644 1000:2000
  events: c:Created c:Pulled c:Started
combination-6:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    uid=1000 gid=3000 groups=2000,3000
    touch: new: Read-only file system
    . 2777 0:2000
    dir 2755 0:2000
    dir/a 440 0:2000
  events: c:Created c:Pulled c:Started
combination-7:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    uid=0(root) gid=0(root) groups=0(root),2000
    touch: new: Read-only file system
    . 3777 0:2000
    dir 2755 0:2000
    dir/name 755 0:2000
  events: c:Created c:Pulled c:Started
combination-8:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v", "readOnly": true, "recursiveReadOnly": "Disabled"}]'
  c.log: |
    uid=1000 gid=0(root) groups=0(root)
    touch: new: Read-only file system
    . 777 0:0
    dir 755 0:0
    dir/a 400 0:0
  events: c:Created c:Pulled c:Started
combination-9:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c.log: |
    uid=0(root) gid=0(root) groups=0(root)
    touch: new: Read-only file system
    . 777 0:0
    dir 755 0:0
    dir/a 400 0:0
  events: c:Created c:Pulled c:Started
