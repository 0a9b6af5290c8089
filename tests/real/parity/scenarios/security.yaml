# Identity, privileges, namespaces, and the pods that a node rejects.
user-root: {sh: id; umask; grep -E '^(Cap|NoNewPrivs|Seccomp:)' /proc/self/status}
user-of-pod: {sh: id; echo $HOME, pod: {securityContext: {runAsUser: 1000, runAsGroup: 3000, supplementalGroups: [5, 6], fsGroup: 2000}}}
user-of-container: {sh: id, pod: {securityContext: {runAsUser: 1000, runAsGroup: 3000}}, c: {securityContext: {runAsUser: 65534}}}
group-only: {sh: id, c: {securityContext: {runAsGroup: 3000}}}
non-root-fine: {sh: id -u, pod: {securityContext: {runAsNonRoot: true, runAsUser: 1}}}
non-root-image: {pod: {securityContext: {runAsNonRoot: true}}, steps: [container c ConfigError], quick: true}
non-root-user: {c: {securityContext: {runAsNonRoot: true, runAsUser: 0}}, steps: [container c ConfigError], quick: true}
non-root-with-group: {c: {securityContext: {runAsNonRoot: true, runAsGroup: 5}}, steps: [container c ConfigError], quick: true}
non-root-overridden: {sh: id -u, pod: {securityContext: {runAsNonRoot: true}}, c: {securityContext: {runAsNonRoot: false}}}
capabilities: {sh: grep CapEff /proc/self/status, c: {securityContext: {capabilities: {drop: [ALL], add: [NET_ADMIN, CHOWN]}}}}
no-escalation: {sh: grep NoNewPrivs /proc/self/status, c: {securityContext: {allowPrivilegeEscalation: false}}}
read-only-root:
  sh: touch /x 2>&1; for f in /etc/hosts /etc/resolv.conf /dev/termination-log /dev/shm; do grep " $f " /proc/mounts | grep -o ' r[ow]'; done
  c: {securityContext: {readOnlyRootFilesystem: true}}
masked-paths: {sh: "grep -oE ' /(proc|sys/firmware|sys/devices)\\S*' /proc/mounts | sort"}
seccomp-unconfined: {sh: "grep Seccomp: /proc/self/status", pod: {securityContext: {seccompProfile: {type: Unconfined}}}}
seccomp-of-container:
  sh: "grep Seccomp: /proc/self/status"
  pod: {securityContext: {seccompProfile: {type: Unconfined}}}
  c: {securityContext: {seccompProfile: {type: RuntimeDefault}}}
seccomp-no-file:
  c: {securityContext: {seccompProfile: {type: Localhost, localhostProfile: none.json}}}
  steps: [container c CreateContainerError]
  embedded:
    why: the message lacks containerd's own words
    result: {c: 'waiting CreateContainerError cannot load seccomp profile "/var/lib/kubelet/seccomp/none.json": open /var/lib/kubelet/seccomp/none.json: no such file or directory; 0 restarts; '}
selinux-without-selinux: {sh: exit 0, pod: {securityContext: {seLinuxOptions: {level: "s0:c1,c2"}, seLinuxChangePolicy: Recursive}}}
apparmor-unconfined: {sh: exit 0, c: {securityContext: {appArmorProfile: {type: Unconfined}}}}
sysctl-safe: {sh: cat /proc/sys/net/ipv4/ip_unprivileged_port_start /proc/sys/kernel/shm_rmid_forced, pod: {securityContext: {sysctls: [{name: net.ipv4.ip_unprivileged_port_start, value: "80"}, {name: kernel/shm_rmid_forced, value: "1"}]}}}
sysctl-unsafe: {pod: {securityContext: {sysctls: [{name: kernel.msgmax, value: "1000"}]}}, quick: true}
own-processes: {sh: "echo $$$$"}
shared-processes: {sh: "[ $$$$ != 1 ] && grep -c pause /proc/1/cmdline", pod: {shareProcessNamespace: true}}
host-processes: {sh: "pidof kubelet > /dev/null && echo sees", pod: {hostPID: true}}
host-ipc: {sh: "grep -c ' /dev/shm ' /proc/mounts", pod: {hostIPC: true}}
host-port:
  sh: httpd -p 8080 -h /etc; nc -w 5 $NODE 18080 -e true && echo open
  c: {ports: [{containerPort: 8080, hostPort: 18080}], env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}]}
own-users:
  sh: "awk '{print $1, ($2 > 0), $3}' /proc/self/uid_map; stat -c %u /bin/sh /etc/hosts"
  pod: {hostUsers: false}
  steps: [event FailedCreatePodSandBox]
  embedded: {why: &newer "it has what containerd has from 2.0 on", steps: [ended], like: user-root, result: {c.log: "0 1 65536\n0\n0\n"}}
strict-groups:
  sh: id -G
  pod: {securityContext: {supplementalGroupsPolicy: Strict}}
  embedded: {why: *newer, like: user-root, result: {c.log: "0\n"}}
other-os: {pod: {os: {name: windows}}, quick: true}
own-os: {sh: exit 0, pod: {os: {name: linux}}, quick: true}
wrong-selector: {pod: {nodeSelector: {disk: tape}}, quick: true}
wrong-affinity:
  pod: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]}}}}
  sh: exit 0
  quick: true
right-affinity:
  pod: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}, {matchFields: [{key: metadata.name, operator: In, values: ["{node}"]}]}]}}}}
  sh: exit 0
too-much-cpu: {c: {resources: {requests: {cpu: "1000"}}}, quick: true}
too-much-memory: {c: {resources: {requests: {memory: 100Ti}}}, quick: true}
too-much-storage: {sh: exit 0, c: {resources: {requests: {ephemeral-storage: 1Pi}}}, quick: true}
too-many-huge-pages: {sh: exit 0, c: {resources: {limits: {hugepages-2Mi: 100Gi, memory: 10Mi}}}, quick: true}
unknown-resource: {sh: exit 0, c: {resources: {limits: {example.org/thing: 1}}}}
no-such-handler:
  objects: [{apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: "{namespace}"}, handler: none}]
  pod: {runtimeClassName: "{namespace}"}
  steps: [event FailedCreatePodSandBox]
unmasked-paths:
  sh: "grep -c ' /proc/' /proc/mounts; true"
  pod: {hostUsers: false}
  c: {securityContext: {procMount: Unmasked}}
  steps: [event FailedCreatePodSandBox]
  embedded: {why: *newer, steps: [ended], like: user-root, result: {c.log: "0\n"}}
privileged: {sh: "grep -c ' /proc/' /proc/mounts; grep ' /sys ' /proc/mounts | grep -o ' r[ow]'", c: {securityContext: {privileged: true}}}
apparmor-of-pod: {sh: exit 0, pod: {securityContext: {appArmorProfile: {type: Localhost, localhostProfile: none}}}}
selinux-of-container: {sh: exit 0, c: {securityContext: {seLinuxOptions: {user: system_u, role: system_r, type: spc_t}}}}
host-port-address:
  sh: "httpd -p 8080 -h /etc; nc -w 5 $NODE 18081 -e true 2>/dev/null || echo closed"
  c:
    ports: [{containerPort: 8080, hostPort: 18081, hostIP: 127.0.0.1}, {containerPort: 8080, hostPort: 18081, protocol: UDP}]
    env: [{name: NODE, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: status.hostIP}}}]
host-port-taken:
  c: {ports: [&port {containerPort: 8080, hostPort: 18082}]}
  objects:
  - kind: Pod
    metadata: {name: holder}
    spec: {nodeName: "{node}", terminationGracePeriodSeconds: 1, containers: [{name: c, image: "busybox:1.35", command: [sleep, "3600"], ports: [*port]}]}
host-network-waits: {pod: {hostNetwork: true}, mount: {v: {secret: {secretName: none}}}, steps: [event FailedMount, container c waiting], quick: true}
own-account:
  objects: [{kind: ServiceAccount, metadata: {name: "{name}"}}]
  sh: cut -d. -f2 /var/run/secrets/kubernetes.io/serviceaccount/token | tr _- /+ | sed 's/$/==/' | base64 -d 2>/dev/null | grep -oE '"sub":"[^"]*'
  pod: {serviceAccountName: "{name}", automountServiceAccountToken: true}
