# The API stops and starts again. /g/down appears when it has stopped. A pod writes /g/NAME when it has done its part without it.
# The events of the outage arrive up to a minute after it.
runs-without-api: {steps: [ready, &stop {stop: apiserver}, &start {start: apiserver}, ready]}
ends-without-api:
  sh: until [ -e /g/down ]; do sleep 1; done; exit 3
  mount: {g: &g {hostPath: {path: "/tmp/{namespace}-gate", type: DirectoryOrCreate}}}
  steps: [ready, *stop, *start, ended]
restarts-without-api:
  sh: trap exit TERM; [ -e /g/down ] && { echo $a `cat /s/user`; ls /var/run/secrets/*/*; touch /g/{name}; sleep 3600 & wait; }; until [ -e /g/down ]; do sleep 1; done; exit 1
  pod: {restartPolicy: Always, automountServiceAccountToken: true}
  c: {envFrom: [{configMapRef: {name: map}}]}
  mount: {g: *g, s: {secret: {secretName: secret}}}
  steps: [ready, *stop, &done {host: "until [ -e /tmp/{namespace}-gate/{name} ]; do sleep 1; done"}, *start, container c running; 1 restarts; ready, ready]
probed-without-api:
  sh: trap exit TERM; [ -e /g/down ] && touch /g/{name}; sleep 3600 & wait
  pod: {restartPolicy: Always}
  c: {livenessProbe: {exec: {command: [sh, -c, "[ ! -e /g/down ] || [ -e /g/{name} ]"]}, initialDelaySeconds: 5, periodSeconds: 4, failureThreshold: 1, timeoutSeconds: 30}}
  mount: {g: *g}
  steps: [ready, *stop, *done, *start, container c running; 1 restarts; ready, ready]
initialized-without-api:
  sh: trap exit TERM; touch /g/{name}; sleep 3600 & wait
  init: [{name: i, sh: "until [ -e /g/down ]; do sleep 1; done"}]
  mount: {g: *g}
  steps: [container i running, *stop, *done, *start, ready]
terminates-without-api:
  sh: until [ -e /g/down ]; do sleep 1; done; touch /g/{name}
  pod: {terminationGracePeriodSeconds: 1000}
  mount: {g: *g}
  steps: [ready, {delete: null}, event Killing, *stop, *done, *start, gone]
