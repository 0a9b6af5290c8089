# Recorded from kubelet v1.37.0-rc.1 on containerd://1.7.24.
args-only:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    from args
  events: c:Created c:Pulled c:Started
both-streams:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |-
    out
    error
    no end
  events: c:Created c:Pulled c:Started
command-and-args:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    a b  c d
  events: c:Created c:Pulled c:Started
dns-cluster:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    search NAMESPACE.svc.cluster.local svc.cluster.local cluster.local
    nameserver SERVICE-IP
    options ndots:5
  events: c:Created c:Pulled c:Started
dns-default:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    0
  events: c:Created c:Pulled c:Started
dns-host-network:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    0
  events: c:Created c:Pulled c:Started
dns-host-network-cluster:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    1
  events: c:Created c:Pulled c:Started
dns-none:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    192.0.2.1
    a.example
    b.example.
    edns0
    nameserver
    ndots:2
    options
    search
  events: c:Created c:Pulled c:Started
dns-too-many-servers:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    nameserver SERVICE-IP
    nameserver 192.0.2.1
    nameserver 192.0.2.2
    options ndots:1
  events: c:Created c:Pulled c:Started pod!:DNSConfigForming
env-fields:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    F_ACCOUNT=default
    F_HOST_IP=NODE-IP
    F_HOST_IPS=NODE-IP
    F_LABEL=web
    F_NAME=env-fields
    F_NAMESPACE=NAMESPACE
    F_NODE=NODE
    F_NOTE=two
    F_NO_LABEL=
    F_POD_IP=POD-IP
    F_POD_IPS=POD-IP
    F_UID=UID
  events: c:Created c:Pulled c:Started
env-file:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  i.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    two words|unset
  events: c:Created c:Pulled c:Started i:Created i:Pulled i:Started
env-file-no-key:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  i.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  c: 'waiting CreateContainerConfigError environment variable key "KEY" not found in file "/var/lib/kubelet/pods/UID/volumes/kubernetes.io~empty-dir/v/env"; 0 restarts; '
  c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: c!:Failed c:Pulled i:Created i:Pulled i:Started
env-from:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    P_a=1
    P_b.c=2
    user=me-again
    word=open
  events: c:Created c:Pulled c:Started
env-keys:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    2 open unset unset 2-open-$(C)
  events: c:Created c:Pulled c:Started
env-no-configmap:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting CreateContainerConfigError configmap "none" not found; 0 restarts; '
  events: c!:Failed c:Pulled
env-no-key:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting CreateContainerConfigError couldn''t find key x in ConfigMap NAMESPACE/map; 0 restarts; '
  events: c!:Failed c:Pulled
env-no-limits:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.resources: '{"limits": {"cpu": "0"}, "requests": {"cpu": "0"}}'
  c.allocatedResources: '{"cpu": "0"}'
  c.log: |
    those of the node
    0
  events: c:Created c:Pulled c:Started
env-no-optional-secret:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
env-no-secret:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting CreateContainerConfigError secret "none" not found; 0 restarts; '
  events: c!:Failed c:Pulled
env-no-service-links:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    KUBERNETES_PORT=tcp://SERVICE-IP:443
    KUBERNETES_PORT_443_TCP=tcp://SERVICE-IP:443
    KUBERNETES_PORT_443_TCP_ADDR=SERVICE-IP
    KUBERNETES_PORT_443_TCP_PORT=443
    KUBERNETES_PORT_443_TCP_PROTO=tcp
    KUBERNETES_SERVICE_HOST=SERVICE-IP
    KUBERNETES_SERVICE_PORT=443
    KUBERNETES_SERVICE_PORT_HTTPS=443
  events: c:Created c:Pulled c:Started
env-object-comes-late:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    late
  events: c!:Failed c:Created c:Pulled c:Started
env-odd-names:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    1
  events: c:Created c:Pulled c:Started
env-old-field-name:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    NODE
  events: c:Created c:Pulled c:Started
env-order:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    two|$(A)|one$(A)||5432
  events: c:Created c:Pulled c:Started
env-over-services:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    mine
  events: c:Created c:Pulled c:Started
env-pod-limit:
  pod: Succeeded Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    64
  events: c:Created c:Pulled c:Started
env-resources:
  pod: Succeeded Burstable
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.resources: '{"limits": {"cpu": "1500m", "ephemeral-storage": "1Gi", "memory": "33Mi"}, "requests": {"cpu": "10m", "ephemeral-storage": "1Gi", "memory": "33Mi"}}'
  c.allocatedResources: '{"cpu": "10m", "ephemeral-storage": "1Gi", "memory": "33Mi"}'
  c.log: |
    2 10 35 34603008 1024
  events: c:Created c:Pulled c:Started
env-services:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    HOME=/root
    HOSTNAME=env-services
    KUBERNETES_PORT=tcp://SERVICE-IP:443
    KUBERNETES_PORT_443_TCP=tcp://SERVICE-IP:443
    KUBERNETES_PORT_443_TCP_ADDR=SERVICE-IP
    KUBERNETES_PORT_443_TCP_PORT=443
    KUBERNETES_PORT_443_TCP_PROTO=tcp
    KUBERNETES_SERVICE_HOST=SERVICE-IP
    KUBERNETES_SERVICE_PORT=443
    KUBERNETES_SERVICE_PORT_HTTPS=443
    MY_DB_PORT=tcp://SERVICE-IP:5432
    MY_DB_PORT_5432_TCP=tcp://SERVICE-IP:5432
    MY_DB_PORT_5432_TCP_ADDR=SERVICE-IP
    MY_DB_PORT_5432_TCP_PORT=5432
    MY_DB_PORT_5432_TCP_PROTO=tcp
    MY_DB_SERVICE_HOST=SERVICE-IP
    MY_DB_SERVICE_PORT=5432
    MY_DB_SERVICE_PORT_A_B=5432
  events: c:Created c:Pulled c:Started
exit-code:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  c: terminated 3 Error; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
exit-zero:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
expand-in-command:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    x $(A) $(NONE) $x $(A $() $A
  events: c:Created c:Pulled c:Started
host-aliases:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: "\n# Entries added by HostAliases.\n192.0.2.1\ta\tb.example\n::2\t\n"
  events: c:Created c:Pulled c:Started
host-aliases-on-the-node:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: "# Kubernetes-managed hosts file (host network).\n\n# Entries added by HostAliases.\n192.0.2.1\ta\nNODE\n"
  events: c:Created c:Pulled c:Started
hostname-default:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: "hostname-default\n# Kubernetes-managed hosts file.\n127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nfe00::0\tip6-localnet\nfe00::0\tip6-mcastprefix\nfe00::1\tip6-allnodes\nfe00::2\tip6-allrouters\nPOD-IP\thostname-default\n"
  events: c:Created c:Pulled c:Started
hostname-fqdn:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    me.sub.NAMESPACE.svc.cluster.local
  events: c:Created c:Pulled c:Started
hostname-fqdn-too-long:
  pod: Pending BestEffort
  has: hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ContainerCreating; 0 restarts; '
  events: pod!:FailedCreatePodSandBox
hostname-of-a-pod-with-a-very-long-name-that-ends-in-a-dash-at-a-bad-place:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    hostname-of-a-pod-with-a-very-long-name-that-ends-in-a-dash-at
  events: c:Created c:Pulled c:Started
hostname-override:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: "other.example\nPOD-IP\tother.example\n"
  events: c:Created c:Pulled c:Started
hostname-own:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: "me\nme.sub.NAMESPACE.svc.cluster.local\nPOD-IP\tme.sub.NAMESPACE.svc.cluster.local\tme\n"
  events: c:Created c:Pulled c:Started
image-bad-name:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting InvalidImageName Failed to apply default image tag "Not:A:Name": couldn''t parse image name "Not:A:Name": invalid reference format: repository name (library/Not) must be lowercase; 0 restarts; '
  events: c!:Failed c!:InspectFailed
image-command:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
image-empty-pull-secret:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
image-never:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ErrImageNeverPull Container image "absent:1" is not present with pull policy of Never; 0 restarts; '
  events: c!:ErrImageNeverPull c!:Failed
image-no-pull-secret:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
image-no-registry:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: 'waiting ErrImagePull failed to pull and unpack image "localhost:1/absent:1": failed to resolve reference "localhost:1/absent:1": failed to do request: Head "https://localhost:1/v2/absent/manifests/1": dial tcp 127.0.0.1:1: connect: connection refused; 0 restarts; '
  events: c!:Failed c:BackOff c:Pulling
message-file:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed the end; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
message-from-log:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  c: |-
    terminated 1 Error one
    two; 0 restarts; imageID containerID
  c.log: |
    one
    two
  events: c:Created c:Pulled c:Started
message-not-from-log:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    fine
  events: c:Created c:Pulled c:Started
message-own-path:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  c: terminated 1 Error why; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
message-too-long:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                                             end;
    0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
no-such-command:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  c: 'terminated 128 StartError failed to create containerd task: failed to create shim task: OCI runtime create failed: runc create failed: unable to start container process: exec: "/nowhere": stat /nowhere: no such file or directory: unknown; 0 restarts; imageID containerID'
  events: c!:Failed c:Created c:Pulled
runs:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
stdin-once:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
terminal:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    terminal
  events: c:Created c:Pulled c:Started
working-dir:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    /made/here
  events: c:Created c:Pulled c:Started
