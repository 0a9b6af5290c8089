# The kubelet stops and starts again. /g/down appears when it has stopped, /g/up just before it starts.
kept-running:
  sh: trap exit TERM; echo kept > /m/f; until [ -e /g/up ]; do sleep 1; done; sleep 10; cat /m/f /s/user /v/a; echo end; sleep 3600 & wait
  mount: {g: &g {hostPath: {path: "/tmp/{namespace}-gate", type: DirectoryOrCreate}}, m: {emptyDir: {medium: Memory}}, s: {secret: {secretName: secret}}, v: {configMap: {name: map}}}
  init: [{name: i, sh: exit 0}, {name: side, restartPolicy: Always}]
  steps: [ready, &stop {stop: kubelet}, &start {start: kubelet}, {logs: end}, ready]
kept-ended: {sh: printf why > /dev/termination-log; exit 3, steps: [ended, *stop, *start, ended], differs: {has: &address {ours: podIP hostIP startTime observedGeneration, why: we keep the address of a pod that has ended}}}
kept-restart-count:
  sh: trap exit TERM; [ -e /d/ran ] || { touch /d/ran; exit 1; }; sleep 3600 & wait
  pod: &always {restartPolicy: Always}
  mount: {d: &d {emptyDir: {}}}
  steps: [container c running; 1 restarts; ready, *stop, *start, ready]
kept-rejected:
  pod: {nodeSelector: {disk: tape}}
  steps: [ended, *stop, *start, ended]
  differs:
    has: {ours: startTime observedGeneration, why: &same we leave the status of a rejected pod as it is}
    conditions: {ours: null, why: *same}
    c: {ours: null, why: *same}
kept-terminating:
  sh: "trap 'echo signal > /j/j' TERM; until [ -e /g/up ]; do sleep 1; done; sleep 15; echo end >> /j/j"
  mount: {g: *g, j: &j {hostPath: {path: "/var/log/parity/{namespace}/{name}", type: DirectoryOrCreate}}}
  pod: {terminationGracePeriodSeconds: 1000}
  steps: [ready, {pause: 2}, {delete: null}, {wrote: signal}, *stop, *start, gone]
ends-unseen: {sh: &ends "until [ -e /g/down ]; do sleep 1; done; printf why > /dev/termination-log; exit 3", mount: {g: *g}, steps: [ready, *stop, *start, ended]}
crashes-unseen:
  sh: trap exit TERM; [ -e /g/down ] && { sleep 3600 & wait; }; until [ -e /g/down ]; do sleep 1; done; exit 1
  pod: *always
  mount: {g: *g}
  steps: [ready, *stop, *start, container c running; 1 restarts; ready]
init-ends-unseen: {init: [{name: i, sh: "until [ -e /g/down ]; do sleep 1; done"}], mount: {g: *g}, steps: [container i running, *stop, *start, ready]}
deleted-unseen:
  sh: &told "trap 'echo signal >> /j/j; exit' TERM; sleep 3600 & wait"
  mount: {j: *j}
  c: {lifecycle: {preStop: {exec: {command: [sh, -c, echo hook >> /j/j]}}}}
  steps: [ready, *stop, {delete: null}, *start, gone]
deleted-by-force-unseen: {sh: *told, mount: {j: *j}, steps: [ready, *stop, {delete: 0}, *start, {wrote: signal}, gone]}
new-image-unseen: {pod: *always, steps: [ready, *stop, {patch: {spec: {containers: [{name: c, image: "docker.io/library/busybox:1.35"}]}}}, *start, container c running; 1 restarts; ready]}
debugger-unseen: {steps: [ready, *stop, {debug: {sh: echo debugging}}, *start, container debug terminated]}
resized-unseen:
  c: {resources: {requests: {memory: 20Mi}, limits: {memory: 32Mi}}}
  steps: [ready, *stop, {resize: {c: {limits: {memory: 64Mi}}}}, *start, resized, {pause: 5}]
  differs: {events: {ours: "c:Created c:Pulled c:Started pod:ResizeCompleted pod:ResizeStarted", why: 1.34 has no ResizeStarted}}
configmap-changes-unseen:
  objects: &map [{kind: ConfigMap, metadata: {name: "{name}"}, data: {k: old}}]
  sh: until [ `cat /v/k` = new ]; do sleep 1; done
  mount: &own {v: {configMap: {name: "{name}"}}}
  steps: [ready, *stop, {change: {configmaps: {k: new}}}, *start, ended]
configmap-deleted-unseen: {objects: *map, mount: *own, steps: [ready, *stop, {change: {configmaps: null}}, *start, event FailedMount]}
init-removed:
  embedded: &refused {refused: true, why: crictl reaches it only while the kubelet runs}
  init: [{name: i, sh: exit 0}]
  steps: [ready, *stop, {host: "crictl rm `crictl ps -aq --name '^i$' --label io.kubernetes.pod.name={name}`"}, *start, {pause: 5}]
  differs: {i.log: {ours: null, why: we respond with an error}}
container-removed:
  embedded: *refused
  pod: *always
  steps: [ready, *stop, {host: "crictl rm -f `crictl ps -q --label io.kubernetes.pod.name={name}`"}, *start, container c running; 1 restarts; ready]
  differs: &last
    c.last:
      ours: terminated 137 ContainerStatusUnknown The container could not be located when the pod was deleted.  The container used to be Running
      why: we keep the end of a container that was removed
pod-removed:
  embedded: *refused
  pod: *always
  steps: [ready, *stop, &remove {host: "crictl rmp -f `crictl pods -q --label io.kubernetes.pod.name={name}`"}, *start, container c running; 1 restarts; ready]
  differs: *last
pod-removed-never:
  embedded: *refused
  steps: [ready, *stop, *remove, *start, ended, {pause: 5}]
  differs:
    has: *address
    c:
      ours: terminated 137 ContainerStatusUnknown The container could not be located when the pod was deleted.  The container used to be Running; 0 restarts; imageID containerID
      why: &count we count no restart that did not happen
    c.last: {ours: null, why: *count}
created-unseen: {steps: [{pause: 0}, *stop, {begin: null}, *start, ready]}
