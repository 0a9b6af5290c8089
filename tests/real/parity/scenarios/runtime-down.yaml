# containerd stops and starts again; its containers go on. /g/down appears when it has stopped, /g/up just before it starts.
# The events about failed calls depend on the moments at which a kubelet tries.
# containerd 1.7 takes the shim of a container that has exited meanwhile for a leaked one, and loses the exit code.
runs-without-runtime:
  sh: trap exit TERM; echo before; until [ -e /g/up ]; do sleep 1; done; sleep 10; echo after; sleep 3600 & wait
  mount: &g {g: {hostPath: {path: "/tmp/{namespace}-gate", type: DirectoryOrCreate}}}
  steps: [{logs: before}, &stop {stop: containerd}, &start {start: containerd}, {logs: after}, ready]
  ignore: &tries [FailedSync]
probed-without-runtime:
  pod: &always {restartPolicy: Always}
  c: {livenessProbe: &probe {exec: {command: ["true"]}, periodSeconds: 4, failureThreshold: 1, timeoutSeconds: 30}, readinessProbe: *probe}
  steps: [ready, *stop, *start, ready]
  ignore: *tries
ends-without-runtime: {sh: "until [ -e /g/down ]; do sleep 1; done; exit 3", mount: *g, steps: [ready, *stop, *start, ended], ignore: *tries}
crashes-without-runtime:
  sh: trap exit TERM; [ -e /g/down ] && { sleep 3600 & wait; }; until [ -e /g/down ]; do sleep 1; done; exit 1
  pod: *always
  mount: *g
  steps: [ready, *stop, *start, container c running; 1 restarts; ready]
  ignore: *tries
init-ends-without-runtime:
  init: [{name: i, sh: "until [ -e /g/down ]; do sleep 1; done"}]
  pod: *always
  mount: *g
  steps: [container i running, *stop, *start, ready]
  ignore: *tries
  differs: {i.last: {ours: terminated 255 Unknown, why: the real kubelet has removed the older container}}
deleted-without-runtime:
  sh: "trap 'echo signal >> /j/j; exit' TERM; sleep 3600 & wait"
  mount: {j: {hostPath: {path: "/var/log/parity/{namespace}/{name}", type: DirectoryOrCreate}}}
  steps: [ready, *stop, {delete: null}, {pause: 3}, *start, gone]
  ignore: [FailedSync, FailedKillPod]
new-image-without-runtime:
  pod: *always
  steps: [ready, *stop, {patch: {spec: {containers: [{name: c, image: "docker.io/library/busybox:1.35"}]}}}, {pause: 3}, *start, container c running; 1 restarts; ready]
  ignore: *tries
