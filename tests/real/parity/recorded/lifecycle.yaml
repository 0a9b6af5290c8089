# Recorded from kubelet v1.37.0-rc.1 on containerd://1.7.24.
always-once:
  previous: |
    first
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 0 Completed
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  events: c:Created c:Pulled c:Started
crash-loop:
  previous: |
    3
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: waiting CrashLoopBackOff back-off 20s restarting failed container=c pod=crash-loop_NAMESPACE(UID); 2 restarts; imageID containerID
  c.last: terminated 1 Error
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  c.log: |
    3
  events: c!:BackOff c:Created c:Pulled c:Started
deadline:
  pod: Failed BestEffort DeadlineExceeded Pod was active on the node longer than the specified deadline
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  c: terminated 143 Error; 0 restarts; imageID containerID
  events: c:Created c:Killing c:Pulled c:Started pod:DeadlineExceeded
deadline-before-start:
  pod: Failed BestEffort DeadlineExceeded Pod was active on the node longer than the specified deadline
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  c: 'waiting ErrImageNeverPull Container image "absent:1" is not present with pull policy of Never; 0 restarts; '
  events: c!:ErrImageNeverPull c!:Failed pod:DeadlineExceeded
debug-container:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  debug: terminated 0 Completed; 0 restarts; imageID containerID
  debug.log: |
    debugging
  events: c:Created c:Pulled c:Started debug:Created debug:Pulled debug:Started
debug-during-init:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized False ContainersNotInitialized containers with incomplete status: [i]; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  i: running; 0 restarts; started imageID containerID
  c: 'waiting PodInitializing; 0 restarts; '
  debug: running; 0 restarts; imageID containerID
  events: debug:Created debug:Pulled debug:Started i:Created i:Pulled i:Started
debug-target:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  debug: terminated 0 Completed; 0 restarts; imageID containerID
  debug.log: |
    1
  events: c:Created c:Pulled c:Started debug:Created debug:Pulled debug:Started
deleted-after-its-end:
  events: c:Created c:Pulled c:Started
deleted-after-rejection:
  events: pod!:NodeAffinity
deleted-and-killed:
  1 pod: Failed BestEffort
  1 has: podIP hostIP startTime observedGeneration
  1 conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  1 c: terminated 137 Error; 0 restarts; imageID containerID
  events: c:Created c:Killing c:Pulled c:Started
deleted-and-obeys:
  1 pod: Succeeded BestEffort
  1 has: podIP hostIP startTime observedGeneration
  1 conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  1 c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Killing c:Pulled c:Started
deleted-before-sidecar-starts:
  1 pod: Failed BestEffort
  1 has: podIP hostIP startTime observedGeneration
  1 conditions: 'ContainersReady False ContainersNotReady containers with unready status: [side c]; Initialized False ContainersNotInitialized containers with incomplete status: [side]; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False ContainersNotReady containers with unready status: [side c]'
  1 side: terminated 143 Error; 0 restarts; imageID containerID
  1 side.volumeMounts: '[{"mountPath": "/j", "name": "j"}]'
  1 c: 'waiting PodInitializing; 0 restarts; '
  1 c.volumeMounts: '[{"mountPath": "/j", "name": "j"}]'
  journal: |
    hook
    signal
  events: side!:Unhealthy side:Created side:Killing side:Pulled side:Started
deleted-by-force:
  journal: |
    hook
    signal
  events: c:Created c:Killing c:Pulled c:Started
deleted-in-crash-loop:
  1 pod: Failed BestEffort
  1 has: podIP hostIP startTime observedGeneration
  1 conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  1 c: terminated 1 Error; 2 restarts; imageID containerID
  1 c.last: terminated 1 Error
  events: c!:BackOff c:Created c:Pulled c:Started
deleted-in-init:
  1 pod: Failed BestEffort
  1 has: podIP hostIP startTime observedGeneration
  1 conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized False ContainersNotInitialized containers with incomplete status: [k]; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  1 i: terminated 0 Completed; 0 restarts; ready imageID containerID
  1 k: 'waiting PodInitializing; 0 restarts; '
  1 c: 'waiting PodInitializing; 0 restarts; '
  events: i:Created i:Killing i:Pulled i:Started
deleted-in-post-start:
  journal: |
    hook
    signal
  events: c:Created c:Killing c:Pulled c:Started
deleted-in-pull-back-off:
  1 pod: Failed BestEffort
  1 has: podIP hostIP startTime observedGeneration
  1 conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  1 c: 'terminated 137 ContainerStatusUnknown The container could not be located when the pod was terminated; 0 restarts; '
  events: c!:Failed c:BackOff c:Pulling
deleted-in-startup-probe:
  1 pod: Failed BestEffort
  1 has: podIP hostIP startTime observedGeneration
  1 conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  1 c: terminated 143 Error; 0 restarts; imageID containerID
  1 c.volumeMounts: '[{"mountPath": "/j", "name": "j"}]'
  journal: |
    hook
    signal
  events: c!:Unhealthy c:Created c:Killing c:Pulled c:Started
deleted-twice:
  journal: |
    signal
  events: c:Created c:Killing c:Pulled c:Started
deleted-while-killed-by-probe:
  1 pod: Failed BestEffort
  1 has: podIP hostIP startTime observedGeneration
  1 conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  1 c: terminated 5 Error; 0 restarts; imageID containerID
  1 c.volumeMounts: '[{"mountPath": "/j", "name": "j"}]'
  journal: |
    signal
  events: c!:Unhealthy c:Created c:Killing c:Pulled c:Started
deleted-with-debugger:
  1 pod: Failed BestEffort
  1 has: podIP hostIP startTime observedGeneration
  1 conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  1 c: terminated 143 Error; 0 restarts; imageID containerID
  1 debug: terminated 143 Error; 0 restarts; imageID containerID
  events: c:Created c:Killing c:Pulled c:Started debug:Created debug:Killing debug:Pulled debug:Started
deleted-without-image:
  1 pod: Failed BestEffort
  1 has: podIP hostIP startTime observedGeneration
  1 conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  1 c: 'terminated 137 ContainerStatusUnknown The container could not be located when the pod was terminated; 0 restarts; '
  events: c!:ErrImageNeverPull c!:Failed
deleted-without-sandbox:
  1 pod: Failed BestEffort
  1 has: hostIP startTime observedGeneration
  1 conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  1 c: 'terminated 137 ContainerStatusUnknown The container could not be located when the pod was terminated; 0 restarts; '
  events: pod!:FailedCreatePodSandBox
deleted-without-secret:
  1 pod: Failed BestEffort
  1 has: podIP hostIP startTime observedGeneration
  1 conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  1 c: 'terminated 137 ContainerStatusUnknown The container could not be located when the pod was terminated; 0 restarts; '
  events: c!:Failed c:Pulled
deleted-without-volume:
  1 pod: Failed BestEffort
  1 has: hostIP startTime observedGeneration
  1 conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers False PodSandboxNotReady no pod sandbox exists; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  1 c: 'terminated 137 ContainerStatusUnknown The container could not be located when the pod was terminated; 0 restarts; '
  1 c.volumeMounts: '[{"mountPath": "/v", "name": "v"}]'
  events: pod!:FailedMount
gate-absent:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ReadinessGatesNotReady corresponding condition of pod readiness gate "example.org/a" does not exist., corresponding condition of pod readiness gate "example.org/b" does not exist.
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
gate-false-then-true:
  1 pod: Running BestEffort
  1 has: podIP hostIP startTime observedGeneration
  1 conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ReadinessGatesNotReady the status of pod readiness gate "example.org/a" is not "True", but False; example.org/a False
  1 c: running; 0 restarts; ready started imageID containerID
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True; example.org/a True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
hook-tcp:
  events: c!:FailedPreStopHook c:Created c:Killing c:Pulled c:Started
init-done:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started i:Created i:Pulled i:Started
init-fails:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False PodFailed; Initialized False ContainersNotInitialized containers with incomplete status: [i k]; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed'
  i: terminated 2 Error; 0 restarts; imageID containerID
  k: 'waiting PodInitializing; 0 restarts; '
  c: 'waiting PodInitializing; 0 restarts; '
  events: i:Created i:Pulled i:Started
init-fails-once:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  i: terminated 0 Completed; 1 restarts; ready imageID containerID
  i.last: terminated 1 Error
  i.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  c: running; 0 restarts; ready started imageID containerID
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  events: c:Created c:Pulled c:Started i:Created i:Pulled i:Started
init-in-order:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  i.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  k: terminated 0 Completed; 0 restarts; ready imageID containerID
  k.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  c.log: |
    i
    k
  events: c:Created c:Pulled c:Started i:Created i:Pulled i:Started k:Created k:Pulled k:Started
init-no-image:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized False ContainersNotInitialized containers with incomplete status: [i]; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  i: 'waiting ErrImageNeverPull Container image "absent:1" is not present with pull policy of Never; 0 restarts; '
  c: 'waiting PodInitializing; 0 restarts; '
  events: i!:ErrImageNeverPull i!:Failed
init-runs:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized False ContainersNotInitialized containers with incomplete status: [i k]; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  i: running; 0 restarts; started imageID containerID
  k: 'waiting PodInitializing; 0 restarts; '
  c: 'waiting PodInitializing; 0 restarts; '
  events: i:Created i:Pulled i:Started
init-second-fails:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False PodFailed; Initialized False ContainersNotInitialized containers with incomplete status: [k]; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed'
  i: terminated 0 Completed; 0 restarts; ready imageID containerID
  k: terminated 2 Error; 0 restarts; imageID containerID
  c: 'waiting PodInitializing; 0 restarts; '
  events: i:Created i:Pulled i:Started k:Created k:Pulled k:Started
liveness-never-restarts:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c!:Unhealthy c:Created c:Killing c:Pulled c:Started
liveness-on-failure:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 0 Completed
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  events: c!:Unhealthy c:Created c:Killing c:Pulled c:Started
new-image:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 143 Error
  events: c:Created c:Killing c:Pulled c:Started
new-image-despite-never:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 143 Error
  events: c:Created c:Killing c:Pulled c:Started
no-grace-still-signals:
  journal: |
    signal
  events: c:Created c:Killing c:Pulled c:Started
on-failure-fine:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
on-failure-once:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 1 restarts; imageID containerID
  c.last: terminated 1 Error
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  events: c:Created c:Pulled c:Started
one-of-two-fails:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: terminated 1 Error; 0 restarts; imageID containerID
  other: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started other:Created other:Pulled other:Started
own-policy-never:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  c: terminated 1 Error; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
own-policy-on-failure:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 1 restarts; imageID containerID
  c.last: terminated 1 Error
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  events: c:Created c:Pulled c:Started
post-start:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.log: |
    $(A) x
  events: c:Created c:Pulled c:Started
post-start-fails:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c!:FailedPostStartHook c:Created c:Killing c:Pulled c:Started
post-start-holds-the-next:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [other]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [other]'
  c: running; 0 restarts; ready started imageID containerID
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  other: terminated 0 Completed; 0 restarts; imageID containerID
  other.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  other.log: |
    hook
  events: c:Created c:Pulled c:Started other:Created other:Pulled other:Started
post-start-sleep:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
pre-stop-fails:
  journal: |
    signal
  events: c!:FailedPreStopHook c:Created c:Killing c:Pulled c:Started
pre-stop-http-headers:
  journal: "GET \nUser-Agent: kube-lifecycle\nX-One: 1\r\n"
  events: c:Created c:Killing c:Pulled c:Started
pre-stop-http-not-found:
  events: c:Created c:Killing c:Pulled c:Started
pre-stop-http-refused:
  events: c!:FailedPreStopHook c:Created c:Killing c:Pulled c:Started
pre-stop-longer-than-grace:
  journal: |
    signal
  events: c:Created c:Killing c:Pulled c:Started
pre-stop-not-after-exit:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  c.volumeMounts: '[{"mountPath": "/j", "name": "j"}]'
  journal: ''
  events: c:Created c:Pulled c:Started
pre-stop-then-signal:
  journal: |
    hook
    signal
  events: c:Created c:Killing c:Pulled c:Started
probe-exec-variables:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  c.log: |
    x  $(C)
  events: c:Created c:Pulled c:Started
probe-grpc:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
probe-grpc-closed:
  told: 'Liveness probe failed: timeout: failed to connect service "POD-IP:9000" within 1s: context deadline exceeded'
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Killing c:Pulled c:Started
probe-grpc-no-check:
  told: 'Readiness probe failed: error: this server does not implement the grpc health protocol (grpc.health.v1.Health): '
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: running; 0 restarts; started imageID containerID
  events: c!:Unhealthy c:Created c:Pulled c:Started
probe-grpc-not-serving:
  told: 'Readiness probe failed: service unhealthy (responded with "NOT_SERVING")'
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: running; 0 restarts; started imageID containerID
  events: c!:Unhealthy c:Created c:Pulled c:Started
probe-http:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
probe-http-headers:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  c.log: |
    Accept: */*
    Connection: close
    GET /a%20b?c=d HTTP/1.1
    Host: example.org
    User-Agent: kube-probe
    X-One: 1
    end
  events: c:Created c:Pulled c:Started
probe-http-not-found:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: running; 0 restarts; started imageID containerID
  events: c!:Unhealthy c:Created c:Pulled c:Started
probe-https:
  told: 'Readiness probe failed: HTTP probe failed with statuscode: 404'
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: running; 0 restarts; started imageID containerID
  events: c!:Unhealthy c:Created c:Pulled c:Started
probe-initial-delay:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: running; 0 restarts; started imageID containerID
  events: c:Created c:Pulled c:Started
probe-no-such-port:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: running; 0 restarts; started imageID containerID
  events: c:Created c:Pulled c:Started
probe-other-host:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
probe-own-grace:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 137 Error
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  events: c!:Unhealthy c:Created c:Killing c:Pulled c:Started
probe-tcp:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started
probe-turns-unready:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: running; 0 restarts; started imageID containerID
  events: c!:Unhealthy c:Created c:Pulled c:Started
rule-does-not-match:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  c: terminated 1 Error; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started
rule-matches:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  c: terminated 0 Completed; 1 restarts; imageID containerID
  c.last: terminated 1 Error
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  events: c:Created c:Pulled c:Started
sidecar-before-failing-init:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False PodFailed; Initialized False ContainersNotInitialized containers with incomplete status: [side i]; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed'
  side: terminated 143 Error; 0 restarts; imageID containerID
  i: terminated 1 Error; 0 restarts; imageID containerID
  c: 'waiting PodInitializing; 0 restarts; '
  events: i:Created i:Pulled i:Started side:Created side:Killing side:Pulled side:Started
sidecar-ends-with-pod:
  pod: Succeeded BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodCompleted; Initialized True PodCompleted; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodCompleted
  side: terminated 143 Error; 0 restarts; imageID containerID
  c: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started side:Created side:Killing side:Pulled side:Started
sidecar-not-ready:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [side]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [side]'
  side: running; 0 restarts; started imageID containerID
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started side!:Unhealthy side:Created side:Pulled side:Started
sidecar-not-started:
  pod: Pending BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [side c]; Initialized False ContainersNotInitialized containers with incomplete status: [side]; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [side c]'
  side: running; 0 restarts; imageID containerID
  c: 'waiting PodInitializing; 0 restarts; '
  events: side!:Unhealthy side:Created side:Pulled side:Started
sidecar-restarts:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  side: running; 1 restarts; ready started imageID containerID
  side.last: terminated 0 Completed
  side.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  c: running; 0 restarts; ready started imageID containerID
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  events: c:Created c:Pulled c:Started side:Created side:Pulled side:Started
sidecar-runs:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  side: running; 0 restarts; ready started imageID containerID
  c: running; 0 restarts; ready started imageID containerID
  events: c:Created c:Pulled c:Started side:Created side:Pulled side:Started
sidecars-end-last:
  journal: |
    first hook
    main signal
    second signal
    first signal
  events: c:Created c:Killing c:Pulled c:Started first:Created first:Killing first:Pulled first:Started second:Created second:Killing second:Pulled second:Started
startup-fails:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady True; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready True
  c: running; 1 restarts; ready started imageID containerID
  c.last: terminated 0 Completed
  c.volumeMounts: '[{"mountPath": "/d", "name": "d"}]'
  events: c!:Unhealthy c:Created c:Killing c:Pulled c:Started
startup-holds-the-others:
  pod: Running BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: 'ContainersReady False ContainersNotReady containers with unready status: [c]; Initialized True; PodReadyToStartContainers True; PodScheduled True; Ready False ContainersNotReady containers with unready status: [c]'
  c: running; 0 restarts; imageID containerID
  events: c!:Unhealthy c:Created c:Pulled c:Started
two-end:
  pod: Failed BestEffort
  has: podIP hostIP startTime observedGeneration
  conditions: ContainersReady False PodFailed; Initialized True; PodReadyToStartContainers False PodSandboxNotReady pod sandbox is not ready; PodScheduled True; Ready False PodFailed
  c: terminated 1 Error; 0 restarts; imageID containerID
  other: terminated 0 Completed; 0 restarts; imageID containerID
  events: c:Created c:Pulled c:Started other:Created other:Pulled other:Started
