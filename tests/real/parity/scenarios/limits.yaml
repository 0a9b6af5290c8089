# Requests, limits and resizing. The scripts read the files of cgroup version 1.
best-effort: {sh: &show "cd /sys/fs/cgroup; cat cpu/cpu.shares cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us memory/memory.limit_in_bytes; cat /proc/self/oom_score_adj"}
burstable: {sh: &plain "cd /sys/fs/cgroup; cat cpu/cpu.shares cpu/cpu.cfs_quota_us memory/memory.limit_in_bytes", c: {resources: {requests: {cpu: 20m, memory: 10Mi}, limits: {cpu: 500m}}}}
guaranteed: {sh: *plain, c: {resources: {limits: {cpu: 100m, memory: 32Mi}}}}
tiny-cpu: {sh: *plain, c: {resources: {requests: {cpu: 1m}}}}
zero-limits: {sh: *show, c: {resources: {limits: {cpu: "0", memory: "0"}}}}
zero-request: {sh: *plain, c: {resources: {requests: {cpu: "0"}, limits: {cpu: 500m}}}}
pod-level: {sh: *plain, pod: {resources: {requests: {cpu: 50m}, limits: {cpu: 500m, memory: 64Mi}}}}
pod-level-and-own: {sh: *plain, pod: {resources: {limits: {cpu: 500m, memory: 64Mi}}}, c: {resources: {requests: {cpu: 10m}, limits: {memory: 32Mi}}}}
pod-cgroup:
  sh: &pod "cd /groups; for f in cpu/cpu.shares cpu/cpu.cfs_quota_us memory/memory.limit_in_bytes pids/pids.max; do cat ${f%/*}$(grep :memory: /proc/self/cgroup | cut -d: -f3)/../${f#*/}; done"
  mount: {groups: {hostPath: {path: /sys/fs/cgroup}}}
  init: [{name: i, sh: exit 0, resources: {requests: {cpu: 40m}, limits: {cpu: 700m, memory: 20Mi}}}]
  c: {resources: {requests: {cpu: 10m}, limits: {cpu: 500m, memory: 32Mi}}}
overhead:
  objects: [{apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: "{namespace}-overhead"}, handler: runc, overhead: {podFixed: {cpu: 10m, memory: 8Mi}}}]
  sh: *pod
  mount: {groups: {hostPath: {path: /sys/fs/cgroup}}}
  pod: {runtimeClassName: "{namespace}-overhead"}
  c: {resources: {requests: {cpu: 10m}, limits: {cpu: 500m, memory: 32Mi}}}
out-of-memory: {sh: sleep 2; exec dd if=/dev/zero of=/dev/null bs=64M count=1, c: {resources: {limits: {memory: 16Mi}}}}
resize-up:
  sh: &after "trap exit TERM; until [ -e /go ]; do sleep 1; done; cd /sys/fs/cgroup; cat cpu/cpu.shares cpu/cpu.cfs_quota_us memory/memory.limit_in_bytes; echo end; sleep 3600 & wait"
  c: &small {resources: {requests: {cpu: 10m, memory: 20Mi}, limits: {cpu: 500m, memory: 32Mi}}}
  steps: [ready, {resize: {c: {requests: {cpu: 20m}, limits: {cpu: 600m, memory: 64Mi}}}}, resized, {touch: /go}, {logs: end}]
resize-down:
  sh: *after
  c: *small
  steps: [ready, {resize: {c: {requests: {cpu: 5m}, limits: {cpu: 400m, memory: 24Mi}}}}, resized, {touch: /go}, {logs: end}]
resize-with-restart:
  sh: *after
  pod: {restartPolicy: Always}
  c: {<<: *small, resizePolicy: [{resourceName: memory, restartPolicy: RestartContainer}]}
  steps: [ready, {resize: {c: {limits: {memory: 64Mi}}}}, container c running; 1 restarts; ready, resized, {touch: /go}, {logs: end}]
resize-sidecar:
  init: [{name: side, restartPolicy: Always, <<: *small}]
  steps: [ready, {resize: {side: {limits: {memory: 64Mi}}}}, resized, {pause: 5}]
extended-fits: {sh: exit 0, offers: "example.org/{name}", c: &one {resources: {limits: {"example.org/{name}": 1}}}}
extended-too-many: {sh: exit 0, offers: "example.org/{name}", c: {resources: {limits: {"example.org/{name}": 2}}}}
critical-pod: {sh: *plain, pod: {priorityClassName: system-node-critical}}
preempted-by-critical-pod:
  offers: example.org/{name}
  c: *one
  steps:
  - ready
  - pause: 2
  - create:
      kind: Pod
      metadata: {name: critical}
      spec: {nodeName: "{node}", restartPolicy: Never, priorityClassName: system-cluster-critical, containers: [{<<: *one, name: c, image: "busybox:1.35"}]}
  - ended
