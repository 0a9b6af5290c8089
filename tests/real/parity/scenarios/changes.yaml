# Objects change or go while a pod uses them, and its processes are killed behind the kubelet's back.
# `again` fails when /d/go appears, and shows $k and /v/k in its second run.
secret-deleted:
  objects: &secret [{kind: Secret, metadata: {name: "{name}"}, data: {k: b2xk}}]
  sh: &again '[ -e /d/go ] && { echo "$k|`cat /v/k /file 2>/dev/null`"; exit 0; }; until [ -e /d/go ]; do sleep 1; done; exit 1'
  pod: &failure {restartPolicy: OnFailure}
  mount: {v: {secret: {secretName: "{name}"}}, d: &d {emptyDir: {}}}
  steps: [ready, {change: {secrets: null}}, event FailedMount, {touch: /d/go}, ended]
key-deleted:
  objects: &map [{kind: ConfigMap, metadata: {name: "{name}"}, data: {k: old}}]
  sh: *again
  pod: *failure
  mount: {v: {configMap: {name: "{name}", items: [{key: k, path: k}]}}, d: *d}
  steps: [ready, {change: {configmaps: {k: null}}}, event FailedMount, {touch: /d/go}, ended]
variable-changes:
  objects: *map
  sh: *again
  pod: *failure
  mount: {d: *d}
  c: &variables {envFrom: [{configMapRef: {name: "{name}"}}]}
  steps: [ready, {change: {configmaps: {k: new}}}, {pause: 5}, {touch: /d/go}, ended]
variable-deleted:
  objects: *map
  sh: *again
  pod: *failure
  mount: {d: *d}
  c: *variables
  steps: [ready, {change: {configmaps: null}}, {pause: 5}, {touch: /d/go}, container c ConfigError]
sub-path-changes:
  objects: *map
  sh: '[ -e /d/go ] && exec cat /file; until [ `cat /v/k` = new ]; do sleep 1; done; touch /d/go; exit 1'
  pod: *failure
  mount: {v: {configMap: {name: "{name}"}}, d: *d}
  c: {volumeMounts: [{name: d, mountPath: /d}, {name: v, mountPath: /v}, {name: v, mountPath: /file, subPath: k}]}
  steps: [ready, {change: {configmaps: {k: new}}}, ended]
optional-deleted:
  objects: *map
  sh: while [ -e /v/k ]; do sleep 1; done; sleep 1; ls /v
  mount: &optional {v: {configMap: {name: "{name}", optional: true}}}
  steps: [ready, {change: {configmaps: null}}, ended]
optional-appears:
  sh: until [ -e /v/k ]; do sleep 1; done; cat /v/k
  mount: *optional
  steps: [ready, {create: {kind: ConfigMap, metadata: {name: "{name}"}, data: {k: late}}}, ended]
projected-changes:
  objects: *secret
  sh: until [ `cat /v/k` = new ]; do sleep 1; done; ls /v
  mount: {v: {projected: {sources: [{secret: {name: "{name}"}}, {configMap: {name: map}}]}}}
  steps: [ready, {change: {secrets: {k: bmV3}}}, ended]
service-appears:
  sh: '[ -e /d/go ] && exec echo $SERVICE_APPEARS_SERVICE_PORT; until [ -e /d/go ]; do sleep 1; done; exit 1'
  pod: *failure
  mount: {d: *d}
  steps: [ready, {create: {kind: Service, metadata: {name: "{name}"}, spec: {ports: [{port: 81}]}}}, {pause: 5}, {touch: /d/go}, ended]
sandbox-killed:
  sh: cat /d/n; trap exit TERM; sleep 3600 & wait
  pod: {restartPolicy: Always}
  mount: {d: *d}
  init: [{name: i, sh: echo init >> /d/n}]
  steps:
  - ready
  - &kill
    host: |
      id=`crictl pods --namespace {namespace} --name '^{name}$' -q`
      if [ -S /run/containerd/containerd.sock ]; then ctr -n k8s.io tasks kill -s KILL $id
      else runc --root /var/lib/embedded/sandboxes/$id/runc kill $id KILL; fi
  - container c running; 1 restarts; ready
  - logs: init
sandbox-killed-never: {steps: [ready, *kill, ended]}
sandbox-killed-one-done:
  pod: *failure
  more: [{name: other, sh: exit 0}]
  steps: [container other terminated, container c running, *kill, container c running; 1 restarts; ready, {pause: 10}]
