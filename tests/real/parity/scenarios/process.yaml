# The process of a container: command, environment, names, and how it ends.
exit-zero: {sh: exit 0, quick: true}
exit-code: {sh: exit 3, quick: true}
runs: {steps: [ready], quick: true}
args-only: {sh: null, c: {args: [echo, from, args]}}
command-and-args: {sh: null, c: {command: [echo, a], args: [b, "", c d]}}
image-command: {sh: null}
no-such-command:
  sh: null
  c: {command: [/nowhere]}
  embedded:
    why: the message lacks containerd's own words, and runc's depend on its version
    varies: {c: 'terminated 128 StartError .*runc \w+ failed: unable to start container process: .*exec: "/nowhere": stat /nowhere: no such file or directory(: unknown)?; 0 restarts; imageID containerID'}
expand-in-command:
  sh: null
  c: {command: [echo, $(A), $$(A), $(NONE), $$$(A), $(A, $(), $A], env: [{name: A, value: x}]}
working-dir: {sh: pwd, c: {workingDir: /made/here}}
both-streams: {sh: "echo out; sleep 1; echo error >&2; sleep 1; printf 'no end'"}
terminal: {sh: "test -t 0 && test -t 1 && echo terminal", c: {tty: true, stdin: true}}
stdin-once: {c: {stdin: true, stdinOnce: true}, sh: cat, steps: [ready], pod: {terminationGracePeriodSeconds: 0}}
env-order:
  sh: echo "$A|$B|$C|$D|$E"
  c:
    env: [{name: B, value: $(A)}, {name: A, value: one}, {name: C, value: $(A)$$(A)}, {name: A, value: two},
          {name: D}, {name: E, value: $(MY_DB_SERVICE_PORT)}]
env-odd-names: {sh: null, c: {command: [grep, -ac, "my.var 1=a", /proc/self/environ], env: [{name: my.var 1, value: a}]}}
env-services: {sh: env | grep -E '^(MY_DB|KUBERNETES|HOSTNAME|HOME)' | sort}
env-no-service-links: {sh: env | grep -E '^(MY_DB|KUBERNETES)' | sort, pod: {enableServiceLinks: false}}
env-over-services:
  sh: echo $MY_DB_SERVICE_PORT $KUBERNETES_SERVICE_HOST
  c: {env: [{name: MY_DB_SERVICE_PORT, value: mine}, {name: KUBERNETES_SERVICE_HOST, value: ""}]}
env-fields:
  sh: env | grep ^F_ | sort
  meta: {labels: {app: web}, annotations: {note: "two\nlines"}}
  c:
    env:
    - {name: F_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
    - {name: F_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
    - {name: F_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
    - {name: F_LABEL, valueFrom: {fieldRef: {fieldPath: "metadata.labels['app']"}}}
    - {name: F_NO_LABEL, valueFrom: {fieldRef: {fieldPath: "metadata.labels['none']"}}}
    - {name: F_NOTE, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['note']"}}}
    - {name: F_NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
    - {name: F_ACCOUNT, valueFrom: {fieldRef: {fieldPath: spec.serviceAccountName}}}
    - {name: F_HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
    - {name: F_HOST_IPS, valueFrom: {fieldRef: {fieldPath: status.hostIPs}}}
    - {name: F_POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
    - {name: F_POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
env-old-field-name: {sh: echo $A, c: {env: [{name: A, valueFrom: {fieldRef: {fieldPath: spec.host}}}]}}
env-resources:
  sh: echo $A $B $C $D $E
  c:
    resources: {requests: {cpu: 10m}, limits: {cpu: 1500m, memory: 33Mi, ephemeral-storage: 1Gi}}
    env:
    - {name: A, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
    - {name: B, valueFrom: {resourceFieldRef: {resource: requests.cpu, divisor: 1m}}}
    - {name: C, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1M}}}
    - {name: D, valueFrom: {resourceFieldRef: {resource: requests.memory}}}
    - {name: E, valueFrom: {resourceFieldRef: {resource: limits.ephemeral-storage, divisor: 1Mi}}}
env-no-limits:
  sh: '[ $A -gt 0 ] && [ $B -gt 100 ] && echo "those of the node"; echo $C'
  c:
    resources: {limits: {cpu: "0"}}
    env:
    - {name: A, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
    - {name: B, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}}
    - {name: C, valueFrom: {resourceFieldRef: {resource: requests.memory}}}
env-pod-limit:
  sh: echo $A
  pod: {resources: {limits: {memory: 64Mi}}}
  c: {env: [{name: A, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}}]}
env-keys:
  sh: echo "$A $B ${C-unset} ${D-unset} $E"
  c:
    env:
    - {name: A, valueFrom: {configMapKeyRef: {name: map, key: b.c}}}
    - {name: B, valueFrom: {secretKeyRef: {name: secret, key: word}}}
    - {name: C, valueFrom: {configMapKeyRef: {name: map, key: none, optional: true}}}
    - {name: D, valueFrom: {secretKeyRef: {name: none, key: none, optional: true}}}
    - {name: E, value: $(A)-$(B)-$(C)}
env-from:
  sh: tr '\0' '\n' < /proc/1/environ | grep -E '^(P_|user|word)' | sort
  c:
    envFrom: [{configMapRef: {name: map}, prefix: P_}, {secretRef: {name: secret}}, {configMapRef: {name: none, optional: true}}]
    env: [{name: user, value: $(user)-again}]
env-no-configmap: {c: {envFrom: [{configMapRef: {name: none}}]}, steps: [container c ConfigError], quick: true}
env-no-secret: {c: {env: [{name: A, valueFrom: {secretKeyRef: {name: none, key: k}}}]}, steps: [container c ConfigError], quick: true}
env-no-key: {c: {env: [{name: A, valueFrom: {configMapKeyRef: {name: map, key: x}}}]}, steps: [container c ConfigError], quick: true}
env-object-comes-late:
  sh: echo $k
  c: {envFrom: [{configMapRef: {name: "{name}"}}]}
  steps: [container c ConfigError, {create: {kind: ConfigMap, metadata: {name: "{name}"}, data: {k: late}}}, ended]
env-file:
  sh: echo "$A|${B-unset}"
  mount: {v: {emptyDir: {}}}
  init: [{name: i, sh: "printf \"# a note\\nX='1'\\nKEY='two words'\\n\" > /v/env"}]
  c:
    volumeMounts: []
    env:
    - {name: A, valueFrom: {fileKeyRef: {volumeName: v, path: env, key: KEY}}}
    - {name: B, valueFrom: {fileKeyRef: {volumeName: v, path: env, key: NONE, optional: true}}}
env-file-no-key:
  mount: {v: {emptyDir: {}}}
  init: [{name: i, sh: "echo \"X='1'\" > /v/env"}]
  c: {env: [{name: A, valueFrom: {fileKeyRef: {volumeName: v, path: env, key: KEY}}}]}
  steps: [container c ConfigError]
  differs:
    c:
      ours: 'waiting CreateContainerConfigError environment variable key "KEY" not found in file "env" of volume "v"; 0 restarts; '
      why: our message names the volume and the path in it, not the path on the node
message-file: {sh: printf 'the end' > /dev/termination-log}
message-own-path: {sh: printf why > /tmp/why; exit 1, c: {terminationMessagePath: /tmp/why}, pod: {securityContext: {runAsUser: 1000}}}
message-from-log: {sh: echo one; echo two; exit 1, c: {terminationMessagePolicy: FallbackToLogsOnError}}
message-not-from-log: {sh: echo fine, c: {terminationMessagePolicy: FallbackToLogsOnError}}
message-too-long: {sh: "(head -c 5000 /dev/zero | tr '\\0' a | sed 's/aaaaaaaaaa/\\n/g'; head -c 4000 /dev/zero | tr '\\0' '\\n'; echo end) | tr '\\n' ' ' > /dev/termination-log"}
image-never: {c: {image: "absent:1", imagePullPolicy: Never}, steps: [container c ErrImageNeverPull], quick: true}
image-bad-name: {c: {image: "Not:A:Name"}, steps: [container c InvalidImageName]}
image-no-registry:
  c: {image: "localhost:1/absent:1"}
  steps: [event BackOff]
  varies:  # the two reasons take turns, and the scheme depends on containerd's version
    c: 'waiting (ErrImagePull|ImagePullBackOff Back-off pulling image "localhost:1/absent:1": ErrImagePull:)
      failed to pull and unpack image "localhost:1/absent:1": failed to resolve reference "localhost:1/absent:1":
      failed to do request: Head "https?://localhost:1/v2/absent/manifests/1": dial tcp \S+:1: connect: connection refused; 0 restarts; '
  embedded:
    why: the last words are those of another HTTP client
    varies:
      c: 'waiting (ErrImagePull|ImagePullBackOff Back-off pulling image "localhost:1/absent:1": ErrImagePull:)
        failed to pull and unpack image "localhost:1/absent:1": failed to resolve reference "localhost:1/absent:1":
        failed to do request: (Head|HEAD) "https?://localhost:1/v2/absent/manifests/1": (dial tcp \S+:1: connect: )?connection refused; 0 restarts; '
image-empty-pull-secret: {sh: exit 0, pod: {imagePullSecrets: [{name: ""}]}}
image-no-pull-secret:
  sh: exit 0
  pod: {imagePullSecrets: [{name: none}]}
  quick: true
hostname-default: {sh: hostname; cat /etc/hosts}
hostname-own: {sh: hostname; hostname -f; tail -1 /etc/hosts, pod: {hostname: me, subdomain: sub}}
hostname-fqdn: {sh: hostname, pod: {hostname: me, subdomain: sub, setHostnameAsFQDN: true}}
hostname-fqdn-too-long:
  pod: {hostname: a-name-that-is-much-too-long-for-it, subdomain: sub, setHostnameAsFQDN: true}
  steps: [event FailedCreatePodSandBox]
  quick: true
hostname-override: {sh: hostname; tail -1 /etc/hosts, pod: {hostnameOverride: other.example, subdomain: sub}}
hostname-of-a-pod-with-a-very-long-name-that-ends-in-a-dash-at-a-bad-place: {sh: hostname}
host-aliases: {sh: tail -4 /etc/hosts, pod: {hostAliases: [{ip: 192.0.2.1, hostnames: [a, b.example]}, {ip: "::2"}]}}
host-aliases-on-the-node: {sh: head -1 /etc/hosts; tail -3 /etc/hosts; hostname, pod: {hostNetwork: true, hostAliases: [{ip: 192.0.2.1, hostnames: [a]}]}}
dns-cluster: {sh: grep -o 'search \S* \S* \S*' /etc/resolv.conf; grep -v search /etc/resolv.conf}
dns-default: {sh: grep -c cluster.local /etc/resolv.conf; true, pod: {dnsPolicy: Default}}
dns-host-network: {sh: grep -c ndots:5 /etc/resolv.conf; true, pod: {hostNetwork: true}}
dns-host-network-cluster: {sh: grep -c ndots:5 /etc/resolv.conf, pod: {hostNetwork: true, dnsPolicy: ClusterFirstWithHostNet}}
dns-none:
  sh: tr ' ' '\n' < /etc/resolv.conf | sort
  pod: {dnsPolicy: None, dnsConfig: {nameservers: [192.0.2.1], searches: [a.example, b.example.], options: [{name: edns0}, {name: ndots, value: "2"}]}}
dns-too-many-servers:
  sh: grep -v search /etc/resolv.conf
  pod: {dnsConfig: {nameservers: [192.0.2.1, 192.0.2.2, 192.0.2.3], options: [{name: ndots, value: "1"}]}}
env-no-optional-secret: {sh: exit 0, c: {envFrom: [{secretRef: {name: none, optional: true}}]}}
