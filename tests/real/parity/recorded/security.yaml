# Recorded from kubelet v1.37.0-rc.1 on containerd://1.7.24.
apparmor-of-pod:
  pod: 'Failed BestEffort AppArmor Pod was rejected: Cannot enforce AppArmor: AppArmor is not enabled on the host'
  has: startTime observedGeneration
  events: pod!:AppArmor
apparmor-unconfined:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
capabilities:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: "CapEff:\t0000000000001001\n"
  events: c:Created c:Pulled c:Started
group-only:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    uid=0(root) gid=3000 groups=3000
  events: c:Created c:Pulled c:Started
host-ipc:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    1
  events: c:Created c:Pulled c:Started
host-network-waits:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ContainerCreating; 0 restarts; '
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: pod!:FailedMount
host-port:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    open
  events: c:Created c:Pulled c:Started
host-port-address:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    closed
  events: c:Created c:Pulled c:Started
host-port-taken:
  pod: 'Failed BestEffort NodePorts Pod was rejected: Predicate NodePorts failed: node(s) didn''t have free ports for the requested pod ports'
  has: startTime observedGeneration
  events: pod!:NodePorts
host-processes:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    sees
  events: c:Created c:Pulled c:Started
masked-paths:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |2
     /proc
     /proc/acpi
     /proc/bus
     /proc/fs
     /proc/interrupts
     /proc/irq
     /proc/keys
     /proc/sys
     /proc/timer_list
     /sys/firmware
  events: c:Created c:Pulled c:Started
no-escalation:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: "NoNewPrivs:\t1\n"
  events: c:Created c:Pulled c:Started
no-such-handler:
  pod: Pending BestEffort
  has: hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ContainerCreating; 0 restarts; '
  events: pod!:FailedCreatePodSandBox
non-root-fine:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    1
  events: c:Created c:Pulled c:Started
non-root-image:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting CreateContainerConfigError container has runAsNonRoot and image will run as root (pod: "non-root-image_NAMESPACE(UID)", container: c); 0 restarts; '
  events: c!:Failed c:Pulled
non-root-overridden:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    0
  events: c:Created c:Pulled c:Started
non-root-user:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting CreateContainerConfigError container''s runAsUser breaks non-root policy (pod: "non-root-user_NAMESPACE(UID)", container: c); 0 restarts; '
  events: c!:Failed c:Pulled
non-root-with-group:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting CreateContainerConfigError container has runAsNonRoot and image will run as root (pod: "non-root-with-group_NAMESPACE(UID)", container: c); 0 restarts; '
  events: c!:Failed c:Pulled
other-os:
  pod: 'Failed BestEffort PodOSNotSupported Pod was rejected: Failed to admit pod as the OS field doesn''t match node OS'
  has: startTime observedGeneration
  events: pod!:PodOSNotSupported
own-account:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/var/run/secrets/kubernetes.io/serviceaccount", "name": "kube-api-access", "readOnly": true, "recursiveReadOnly": "Disabled"}]'
  c.log: |
    "sub":"system:serviceaccount:NAMESPACE:own-account
  events: c:Created c:Pulled c:Started
own-os:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
own-processes:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    1
  events: c:Created c:Pulled c:Started
own-users:
  pod: Pending BestEffort
  has: hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ContainerCreating; 0 restarts; '
  events: pod!:FailedCreatePodSandBox
privileged:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    0
     ro
  events: c:Created c:Pulled c:Started
read-only-root:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    touch: /x: Read-only file system
     rw
     ro
     rw
     rw
  events: c:Created c:Pulled c:Started
right-affinity:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
seccomp-no-file:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting CreateContainerError failed to create containerd container: cannot load seccomp profile "/var/lib/kubelet/seccomp/none.json": open /var/lib/kubelet/seccomp/none.json: no such file or directory; 0 restarts; '
  events: c!:Failed c:Pulled
seccomp-of-container:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: "Seccomp:\t2\n"
  events: c:Created c:Pulled c:Started
seccomp-unconfined:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: "Seccomp:\t0\n"
  events: c:Created c:Pulled c:Started
selinux-of-container:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
selinux-without-selinux:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
shared-processes:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    1
  events: c:Created c:Pulled c:Started
strict-groups:
  pod: 'Failed BestEffort SupplementalGroupsPolicyNotSupported Pod was rejected: SupplementalGroupsPolicy=Strict is not supported in this node'
  has: startTime observedGeneration
  events: pod!:SupplementalGroupsPolicyNotSupported
sysctl-safe:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    80
    1
  events: c:Created c:Pulled c:Started
sysctl-unsafe:
  pod: 'Failed BestEffort SysctlForbidden Pod was rejected: forbidden sysctl: "kernel.msgmax" not allowlisted'
  has: startTime observedGeneration
  events: pod!:SysctlForbidden
too-many-huge-pages:
  pod: 'Failed Burstable OutOfhugepages-2Mi Pod was rejected: Node didn''t have enough resource: hugepages-2Mi, requested: 107374182400, used: N, capacity: N'
  has: startTime observedGeneration
  events: pod!:OutOfhugepages-2Mi
too-much-cpu:
  pod: 'Failed Burstable OutOfcpu Pod was rejected: Node didn''t have enough resource: cpu, requested: 1000000, used: N, capacity: N'
  has: startTime observedGeneration
  events: pod!:OutOfcpu
too-much-memory:
  pod: 'Failed Burstable OutOfmemory Pod was rejected: Node didn''t have enough resource: memory, requested: 109951162777600, used: N, capacity: N'
  has: startTime observedGeneration
  events: pod!:OutOfmemory
too-much-storage:
  pod: 'Failed BestEffort OutOfephemeral-storage Pod was rejected: Node didn''t have enough resource: ephemeral-storage, requested: 1125899906842624, used: N, capacity: N'
  has: startTime observedGeneration
  events: pod!:OutOfephemeral-storage
unknown-resource:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.resources: '{"limits": {"example.org/thing": "1"}, "requests": {"example.org/thing": "1"}}'
  c.allocatedResources: '{"example.org/thing": "1"}'
  events: c:Created c:Pulled c:Started
unmasked-paths:
  pod: Pending BestEffort
  has: hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ContainerCreating; 0 restarts; '
  events: pod!:FailedCreatePodSandBox
user-of-container:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    uid=65534(nobody) gid=3000 groups=3000
  events: c:Created c:Pulled c:Started
user-of-pod:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    uid=1000 gid=3000 groups=5,6,2000,3000
    /
  events: c:Created c:Pulled c:Started
user-root:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: "uid=0(root) gid=0(root) groups=0(root)\n0022\nCapInh:\t0000000000000000\nCapPrm:\t00000000a80425fb\nCapEff:\t00000000a80425fb\nCapBnd:\t00000000a80425fb\nCapAmb:\t0000000000000000\nNoNewPrivs:\t0\nSeccomp:\t2\n"
  events: c:Created c:Pulled c:Started
wrong-affinity:
  pod: 'Failed BestEffort NodeAffinity Pod was rejected: Predicate NodeAffinity failed: node(s) didn''t match Pod''s node affinity/selector'
  has: startTime observedGeneration
  events: pod!:NodeAffinity
wrong-selector:
  pod: 'Failed BestEffort NodeAffinity Pod was rejected: Predicate NodeAffinity failed: node(s) didn''t match Pod''s node affinity/selector'
  has: startTime observedGeneration
  events: pod!:NodeAffinity
