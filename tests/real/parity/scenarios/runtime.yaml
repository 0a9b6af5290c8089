# What the container runtime decides. `load` gives the node the image of `image.py`.
sandbox-read-only:
  sh: "grep -oE ' /(proc/sys|sys)? r[ow]' /proc/1/mountinfo | sort"
  pod: {shareProcessNamespace: true}
working-dir-on-the-node:
  sh: echo started
  pod: {hostPID: true}
  c: {workingDir: /proc/1/root/var/lib}
  varies: {c: 'terminated 128 StartError .*working directory is outside of container mount namespace.*; 0 restarts; imageID containerID'}
device-of-its-own:  # the numbers of /dev/loop-control
  sh: "mknod /dev/made c 10 237 && head -c 0 /dev/made 2>&1; true"
  c: {securityContext: {capabilities: {add: [MKNOD]}}}
file-capability:
  sh: null
  c:
    image: parity:1
    command: [/opt/busybox, httpd, -p, "80"]
    securityContext: {runAsUser: 1000, allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}}
  steps: [{load: null}, {begin: null}, ended]
volume-of-the-image:
  sh: touch /data/new && stat -c '%n %a %u' /data /data/* /absent
  c: {image: parity:1, securityContext: {runAsUser: 1000, readOnlyRootFilesystem: true}}
  steps: [{load: null}, {begin: null}, ended]
signal-of-the-image:
  sh: "trap 'echo USR1 > /j/j; exit' USR1; echo up; sleep 3600 & wait"
  c: {image: parity:1}
  mount: {j: {hostPath: {path: "/var/log/parity/{namespace}/{name}", type: DirectoryOrCreate}}}
  steps: [{load: null}, {begin: null}, ready, {logs: up}, {delete: null}, gone]
working-dir-on-read-only-root: {sh: pwd, c: {workingDir: /work, securityContext: {readOnlyRootFilesystem: true}}}
inner-mount-first:
  sh: cat /conf/sub/a
  mount: {inner: {configMap: {name: map}}, outer: {emptyDir: {}}}
  c: {volumeMounts: [{name: inner, mountPath: /conf/sub}, {name: outer, mountPath: /conf/}]}
shared-memory: {sh: cat /dev/shm/file, init: [{name: i, sh: echo shared > /dev/shm/file}]}
children-end-with-their-container:
  sh: "sleep 2; ps | grep -c 'sleep 100[1]'; true"
  init: [{name: i, sh: "sleep 1001 & sleep 1"}]
  pod: {shareProcessNamespace: true}
