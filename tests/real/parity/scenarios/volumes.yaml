# Volumes: their content, owners and modes, and how they are mounted.
empty-dir: {sh: &about "stat -c '%a %u:%g' /v; [ $(stat -fc %T /v) = tmpfs ] && echo in memory; grep ' /v ' /proc/mounts | grep -o ' r[ow]'", mount: {v: {emptyDir: {}}}}
empty-dir-group: {sh: *about, mount: {v: {emptyDir: {}}}, pod: &group {securityContext: {fsGroup: 2000}}}
empty-dir-memory: {sh: *about, mount: {v: {emptyDir: {medium: Memory}}}}
empty-dir-memory-group: {sh: *about, mount: {v: {emptyDir: {medium: Memory}}}, pod: *group}
empty-dir-size: {sh: &size "df -k /v | awk 'NR > 1 {print $2}'", mount: {v: {emptyDir: {medium: Memory, sizeLimit: 2Mi}}}}
empty-dir-size-of-pod: {sh: *size, mount: {v: {emptyDir: {medium: Memory, sizeLimit: 1Gi}}}, c: {resources: {limits: {memory: 32Mi}}}}
empty-dir-keeps-mode: {sh: *about, mount: {v: {emptyDir: {}}}, init: [{name: i, sh: chmod 1770 /v; chown 5:6 /v}]}
empty-dir-shared: {sh: cat /v/f, mount: {v: {emptyDir: {}}}, init: [{name: i, sh: echo shared > /v/f}]}
empty-dir-over-limit:
  sh: trap exit TERM; head -c 3000000 /dev/zero > /v/f; sleep 3600 & wait
  mount: {v: {emptyDir: {sizeLimit: 1Mi}}}
  ignore: [ExceededGracePeriod]
  differs:
    c: {ours: terminated 143 Error; 0 restarts; imageID containerID, why: &unread the real kubelet removes the container before it has reported the exit}
    c.last: {ours: null, why: *unread}
configmap: {sh: &tree "cd /v; stat -Lc '%n %a %u:%g %s' . ..data * */* 2>/dev/null; stat -c %N *; [ $(stat -fc %T .) = tmpfs ] && echo in memory; touch x 2>&1; true", mount: {v: {configMap: {name: map}}}}
configmap-items: {sh: *tree, mount: {v: {configMap: {name: map, defaultMode: 320, items: [{key: a, path: d/a}, {key: a, path: again, mode: 0}, {key: x, path: ./x}]}}}}
configmap-group: {sh: *tree, mount: {v: {configMap: {name: map, defaultMode: 256, items: [{key: a, path: d/a}]}}}, pod: *group}
configmap-optional: {sh: ls /v, mount: {v: {configMap: {name: none, optional: true}}}}
configmap-optional-key: {sh: ls /v, mount: {v: {configMap: {name: map, optional: true, items: [{key: a, path: a}, {key: none, path: b}]}}}}
configmap-absent: {mount: {v: {configMap: {name: none}}}, steps: [event FailedMount], quick: true}
configmap-no-key: {mount: {v: {configMap: {name: map, items: [{key: none, path: b}]}}}, steps: [event FailedMount], quick: true}
configmap-comes-late:
  sh: cat /v/k
  mount: {v: {configMap: {name: "{name}"}}}
  steps: [event FailedMount, {create: {kind: ConfigMap, metadata: {name: "{name}"}, data: {k: late}}}, ended]
configmap-changes:
  objects: &own [{kind: ConfigMap, metadata: {name: "{name}"}, data: {k: old, gone: x}}]
  sh: until [ $(cat /v/k) = new ]; do sleep 1; done; sleep 1; ls /v; cat /file
  mount: {v: {configMap: {name: "{name}"}}}
  c: {volumeMounts: [{name: v, mountPath: /v}, {name: v, mountPath: /file, subPath: k}]}
  steps: [ready, {change: {configmaps: {k: new, gone: null, added: x}}}, ended]
configmap-deleted:
  objects: *own
  sh: '[ -e /d/go ] && exec cat /v/k; until [ -e /d/go ]; do sleep 1; done; exit 1'
  pod: {restartPolicy: OnFailure}
  mount: {v: {configMap: {name: "{name}"}}, d: {emptyDir: {}}}
  steps: [ready, {change: {configmaps: null}}, event FailedMount, {touch: /d/go}, ended]
secret: {sh: *tree, mount: {v: {secret: {secretName: secret}}}}
secret-group: {sh: *tree, mount: {v: {secret: {secretName: secret, defaultMode: 256, items: [{key: user, path: d/u}]}}}, pod: *group}
secret-optional: {sh: ls /v, mount: {v: {secret: {secretName: none, optional: true}}}}
secret-absent: {mount: {v: {secret: {secretName: none}}}, steps: [event FailedMount], quick: true}
secret-changes:
  objects: [{kind: Secret, metadata: {name: "{name}"}, data: {k: b2xk}}]
  sh: until [ $(cat /v/k) = new ]; do sleep 1; done
  mount: {v: {secret: {secretName: "{name}"}}}
  steps: [ready, {change: {secrets: {k: bmV3}}}, ended]
downward:
  sh: cd /v; for f in labels one name limit; do cat $f; echo; done; grep -v ^kubernetes.io notes; stat -Lc %a name; stat -fc %T .
  meta: {labels: {b: "2", a: "1"}, annotations: {odd: "a\"b\\c\nd\te\u00e9\u0001"}}
  c: {resources: {limits: {memory: 32Mi}}}
  mount:
    v:
      downwardAPI:
        items:
        - {path: labels, fieldRef: {fieldPath: metadata.labels}}
        - {path: notes, fieldRef: {fieldPath: metadata.annotations}}
        - {path: one, fieldRef: {fieldPath: "metadata.labels['a']"}}
        - {path: name, fieldRef: {fieldPath: metadata.name}, mode: 256}
        - {path: limit, resourceFieldRef: {containerName: c, resource: limits.memory, divisor: 1Mi}}
downward-source:
  sh: grep -o '^kubernetes.io/config.[a-z]*' /v/notes; true
  mount: {v: {downwardAPI: {items: [{path: notes, fieldRef: {fieldPath: metadata.annotations}}]}}}
downward-changes:
  sh: until grep -q new /v/labels; do sleep 1; done; cat /v/labels
  meta: {labels: {a: old}}
  mount: {v: {downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}}}
  steps: [ready, {patch: {metadata: {labels: {a: new}}}}, ended]
projected:
  sh: *tree
  mount:
    v:
      projected:
        defaultMode: 288
        sources:
        - {configMap: {name: map}}
        - {secret: {name: secret, items: [{key: user, path: d/u, mode: 256}]}}
        - {secret: {name: none, optional: true}}
        - {downwardAPI: {items: [{path: d/name, fieldRef: {fieldPath: metadata.name}}]}}
projected-empty: {sh: ls /v, mount: {v: {projected: {}}}}
token:
  sh: &token "cd /var/run/secrets/kubernetes.io/serviceaccount; stat -Lc '%n %a %u:%g' *; cat namespace; stat -fc %T ."
  pod: {automountServiceAccountToken: true}
token-of-user: {sh: *token, pod: {automountServiceAccountToken: true, securityContext: {runAsUser: 1000}}}
token-of-user-and-group: {sh: *token, pod: {automountServiceAccountToken: true, securityContext: {runAsUser: 1000, fsGroup: 10000}}}
token-audience:
  sh: cut -d. -f2 /v/t | tr _- /+ | sed 's/$/==/' | base64 -d 2>/dev/null | grep -oE '"aud":[^]]*]|"pod":'
  mount: {v: {projected: {sources: [{serviceAccountToken: {path: t, audience: vault, expirationSeconds: 600}}]}}}
nested:
  sh: ls /v /v/tls /v/deep/er; touch /v/deep/er/f
  mount: {v: {configMap: {name: map}}, s: {secret: {secretName: secret}}, e: {emptyDir: {}}}
  c: {volumeMounts: [{name: s, mountPath: /v/tls}, {name: v, mountPath: /v}, {name: e, mountPath: /v/deep/er}]}
unused-volume: {sh: exit 0, pod: {volumes: [{name: v, secret: {secretName: none}}]}, quick: true}
host-path-created: {sh: stat -c '%F %a %u' /v, mount: {v: {hostPath: {path: "/tmp/{namespace}/a/b", type: DirectoryOrCreate}}}}
host-path-file-created: {sh: stat -c '%F %a %u' /v, mount: {v: {hostPath: {path: "/tmp/{namespace}-file", type: FileOrCreate}}}}
host-path-unchecked: {sh: stat -c '%F %a %u' /v, mount: {v: {hostPath: {path: "/tmp/{namespace}-unchecked"}}}}
host-path-file: {sh: cat /v, mount: {v: {hostPath: {path: /etc/hostname, type: File}}}}
host-path-device: {sh: stat -c %F /v, mount: {v: {hostPath: {path: /dev/null, type: CharDevice}}}}
host-path-socket:
  sh: stat -c %F /v
  mount: {v: {hostPath: {path: /run/containerd/containerd.sock, type: Socket}}}
  embedded: {why: it has another socket, mount: {v: {hostPath: {path: /var/lib/kubelet/embedded.sock, type: Socket}}}}
host-path-absent: {mount: {v: {hostPath: {path: /tmp/absent, type: Directory}}}, steps: [event FailedMount]}
host-path-wrong-type: {mount: {v: {hostPath: {path: /etc, type: File}}}, steps: [event FailedMount], quick: true}
host-path-no-group: {sh: stat -c '%a %g' /v, mount: {v: {hostPath: {path: "/tmp/{namespace}-group", type: DirectoryOrCreate}}}, pod: *group}
log-links:
  sh: echo one; sleep 5; stat -c %N /var/log/containers/log-links_{namespace}_*; ls /var/log/pods/{namespace}_log-links_*/c
  mount: {v: {hostPath: {path: /var/log}}}
  c: {volumeMounts: [{name: v, mountPath: /var/log, readOnly: true}]}
files-on-the-node:
  sh: cd /v/$UID; find containers volumes -maxdepth 2 -type d | sort; ls etc-hosts
  mount: {v: {hostPath: {path: /var/lib/kubelet/pods}}, e: {emptyDir: {}}, m: {configMap: {name: map}}}
  c: {env: [{name: UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}]}
propagation:
  sh: grep ' /v ' /proc/self/mountinfo | grep -o master
  mount: {v: {emptyDir: {}}}
  c: {volumeMounts: [{name: v, mountPath: /v, mountPropagation: HostToContainer}]}
read-only-mount: {sh: *about, mount: {v: {emptyDir: {}}}, c: {volumeMounts: [{name: v, mountPath: /v, readOnly: true}]}}
read-only-if-possible: {sh: *about, mount: {v: {emptyDir: {}}}, c: {volumeMounts: [{name: v, mountPath: /v, readOnly: true, recursiveReadOnly: IfPossible}]}}
read-only-recursive:
  mount: {v: {emptyDir: {}}}
  c: {volumeMounts: [{name: v, mountPath: /v, readOnly: true, recursiveReadOnly: Enabled}]}
  steps: [container c ConfigError]
relative-mount-path: {sh: *about, mount: {v: {emptyDir: {}}}, c: {volumeMounts: [{name: v, mountPath: v}]}}
own-hosts-file: {sh: cat /etc/hosts, mount: {v: {configMap: {name: map}}}, c: {volumeMounts: [{name: v, mountPath: /etc/hosts, subPath: a}]}}
sub-path-new:
  sh: stat -c '%n %a %u:%g' /v/a /v/a/b /sub
  pod: *group
  mount: {v: {emptyDir: {medium: Memory}}}
  c: {volumeMounts: [{name: v, mountPath: /v}, {name: v, mountPath: /sub, subPath: a/b}]}
sub-path-no-key: {sh: stat -c %F /sub, mount: {v: {configMap: {name: map}}}, c: {volumeMounts: [{name: v, mountPath: /sub, subPath: none}]}}
sub-path-expression:
  sh: ls /v
  mount: {v: {emptyDir: {}}}
  c: {env: [{name: A, value: here}], volumeMounts: [{name: v, mountPath: /v}, {name: v, mountPath: /sub, subPathExpr: $(A)-x}]}
sub-path-unknown-variable:
  sh: exit 0
  mount: {v: {emptyDir: {}}}
  c: {env: [{name: B}], volumeMounts: [{name: v, mountPath: /sub, subPathExpr: $(B)/$(A)}]}
  steps: [event Pulled, {pause: 10}]
sub-path-absolute:
  mount: {v: {emptyDir: {}}}
  c: {env: [{name: A, value: /etc}], volumeMounts: [{name: v, mountPath: /sub, subPathExpr: $(A)}]}
  steps: [container c ConfigError]
sub-path-link-outside:
  mount: {v: {emptyDir: {}}}
  init: [{name: i, sh: ln -s /etc /v/link}]
  c: {volumeMounts: [{name: v, mountPath: /sub, subPath: link}]}
  steps: [container c ConfigError]
claim-absent: {mount: {v: {persistentVolumeClaim: {claimName: none}}}, steps: [{pause: 20}]}
claim-local:
  objects:
  - kind: PersistentVolume
    metadata: {name: "{namespace}-local"}
    spec:
      capacity: {storage: 1Mi}
      accessModes: [ReadWriteOnce]
      claimRef: {namespace: "{namespace}", name: "{name}"}
      local: {path: /var/lib/parity}
      nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: ["{node}"]}]}]}}
  - &claim {kind: PersistentVolumeClaim, metadata: {name: "{name}"}, spec: {storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}, volumeName: "{namespace}-local"}}
  - kind: Pod
    metadata: {name: maker}
    spec:
      nodeName: "{node}"
      restartPolicy: Never
      containers: [{name: c, image: "busybox:1.35", command: [sh, -c, "mkdir -m 755 /v/new; rm -rf /v/parity; mv /v/new /v/parity"], volumeMounts: [{name: v, mountPath: /v}]}]
      volumes: [{name: v, hostPath: {path: /var/lib}}]
  sh: stat -c '%u' /v; touch /v/f && echo written
  mount: {v: {persistentVolumeClaim: {claimName: "{name}"}}}
  ignore: [FailedMount]
claim-read-only:
  objects:
  - kind: PersistentVolume
    metadata: {name: "{namespace}-host"}
    spec: {capacity: {storage: 1Mi}, accessModes: [ReadWriteOnce], claimRef: {namespace: "{namespace}", name: "{name}"}, hostPath: {path: "/tmp/{namespace}-claim", type: DirectoryOrCreate}}
  - {<<: *claim, spec: {storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}, volumeName: "{namespace}-host"}}
  sh: *about
  mount: {v: {persistentVolumeClaim: {claimName: "{name}", readOnly: true}}}
  ignore: [FailedMount]
csi-no-driver: {mount: {v: {csi: {driver: none.example}}}, steps: [event FailedMount]}
csi-all-fields:
  mount: {v: {csi: {driver: none.example, fsType: ext4, readOnly: true, volumeAttributes: {a: b}, nodePublishSecretRef: {name: secret}}}}
  steps: [event FailedMount]
projected-items:
  sh: *tree
  mount: {v: {projected: {sources: [{configMap: {name: map, optional: true, items: [{key: a, path: d/a}, {key: none, path: b}]}}]}}}
claim-of-its-own:
  objects:
  - kind: PersistentVolume
    metadata: {name: "{namespace}-own"}
    spec: {capacity: {storage: 1Mi}, accessModes: [ReadWriteOnce], storageClassName: "{namespace}", hostPath: {path: "/tmp/{namespace}-own", type: DirectoryOrCreate}}
  sh: *about
  pod: {securityContext: {fsGroup: 2000, fsGroupChangePolicy: OnRootMismatch}}
  mount: {v: {ephemeral: {volumeClaimTemplate: {spec: {storageClassName: "{namespace}", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}}}}
  ignore: [FailedMount]
# No server listens at these ports of the node's loopback.
nfs-no-server:
  mount: {v: {nfs: {server: 127.0.0.1, path: /parity, readOnly: true}}}
  steps: &never-mounted [event FailedMount, {look: null}, {delete: null}, gone]
nfs-claim-no-server:
  objects:
  - kind: PersistentVolume
    metadata: {name: "{namespace}-{name}"}
    spec: {capacity: {storage: 1Mi}, accessModes: [ReadWriteOnce], mountOptions: [port=1], nfs: {server: 127.0.0.1, path: /parity}}
  - &named {<<: *claim, spec: {storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}, volumeName: "{namespace}-{name}"}}
  mount: {v: {persistentVolumeClaim: {claimName: "{name}"}}}
  steps: &claim-never-mounted [{pause: 15}, event FailedMount, {look: null}, {delete: null}, gone]
iscsi-no-target:
  mount:
    v:
      iscsi:
        {targetPortal: "127.0.0.1:1", portals: ["127.0.0.1:2"], iqn: "iqn.2001-04.com.example:inline", lun: 1, fsType: ext4, readOnly: true,
         iscsiInterface: default, initiatorName: "iqn.2001-04.com.example:node", chapAuthDiscovery: true, chapAuthSession: true, secretRef: {name: secret}}
  steps: *never-mounted
iscsi-claim-no-target:
  objects:
  - kind: PersistentVolume
    metadata: {name: "{namespace}-{name}"}
    spec: {capacity: {storage: 1Mi}, accessModes: [ReadWriteOnce], iscsi: {targetPortal: "127.0.0.1:1", iqn: "iqn.2001-04.com.example:claim", lun: 1}}
  - *named
  mount: {v: {persistentVolumeClaim: {claimName: "{name}"}}}
  steps: *claim-never-mounted
