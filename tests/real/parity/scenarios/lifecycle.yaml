# Restarts, init containers, sidecars, probes, hooks and the end of pods. /d outlives containers, /j the pod.
on-failure-fine: {sh: exit 0, pod: &failure {restartPolicy: OnFailure}, quick: true}
on-failure-once: {sh: &once "[ -e /d/ran ] && exit 0; touch /d/ran; exit 1", pod: *failure, mount: &d {d: {emptyDir: {}}}}
always-once:
  sh: trap exit TERM; [ -e /d/ran ] || { touch /d/ran; echo first; exit 0; }; sleep 3600 & wait
  pod: &always {restartPolicy: Always}
  mount: *d
  steps: [container c running; 1 restarts; ready, {previous: null}]
crash-loop:
  sh: echo >> /d/n; wc -l < /d/n; exit 1
  pod: *always
  mount: *d
  steps: [container c back-off 20s, {previous: null}]
one-of-two-fails: {sh: exit 1, more: [{name: other}], steps: [container other running, container c terminated], quick: true}
two-end: {sh: exit 1, more: [{name: other, sh: exit 0}], quick: true}
own-policy-never: {sh: exit 1, c: {restartPolicy: Never}, pod: *always, quick: true}
own-policy-on-failure: {sh: *once, c: {restartPolicy: OnFailure}, mount: *d}
rule-matches:
  sh: *once
  mount: *d
  c: {restartPolicy: Never, restartPolicyRules: [{action: Restart, exitCodes: {operator: NotIn, values: [0]}}]}
rule-does-not-match: {sh: exit 1, c: {restartPolicy: Never, restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [42]}}]}, quick: true}
new-image: {pod: *always, steps: [ready, {patch: {spec: {containers: [{name: c, image: "docker.io/library/busybox:1.35"}]}}}, container c running; 1 restarts; ready]}
new-image-despite-never: {steps: [ready, {patch: {spec: {containers: [{name: c, image: "docker.io/library/busybox:1.35"}]}}}, container c running; 1 restarts; ready]}
deadline: {pod: {activeDeadlineSeconds: 1000}, steps: [ready, {patch: {spec: {activeDeadlineSeconds: 1}}}, ended]}
deadline-before-start:
  pod: {activeDeadlineSeconds: 5}
  c: {image: "absent:1", imagePullPolicy: Never}
  ignore: [Failed, ErrImageNeverPull]  # on a busy node, the deadline comes before the sandbox
  varies: {has: "(podIP )?hostIP startTime observedGeneration"}
  differs:
    c:
      ours: "terminated 137 ContainerStatusUnknown The container could not be located when the pod was terminated; 0 restarts; "
      why: the real kubelet still reports it as waiting
init-in-order: {sh: cat /d/f, mount: *d, init: [{name: i, sh: echo i >> /d/f}, {name: k, sh: echo k >> /d/f}]}
init-done: {init: [{name: i, sh: exit 0}], steps: [ready], quick: true}
init-runs: {init: [{name: i}, {name: k}], steps: [container i running], quick: true}
init-fails: {init: [{name: i, sh: exit 2}, {name: k}], quick: true}
init-second-fails: {init: [{name: i, sh: exit 0}, {name: k, sh: exit 2}], quick: true}
init-fails-once: {init: [{name: i, sh: *once}], mount: *d, pod: *always, steps: [ready]}
init-no-image: {init: [{name: i, image: "absent:1", imagePullPolicy: Never}], steps: [container i ErrImageNeverPull], quick: true}
sidecar-runs: {init: [&side {name: side, restartPolicy: Always}], steps: [ready], quick: true}
sidecar-ends-with-pod: {sh: exit 0, init: [*side]}
sidecar-before-failing-init: {init: [*side, {name: i, sh: exit 1}]}
sidecar-restarts:
  init: [{<<: *side, sh: "trap exit TERM; [ -e /d/go ] && { sleep 3600 & wait; }; until [ -e /d/go ]; do sleep 1; done"}]
  mount: *d
  steps: [ready, {touch: /d/go}, container side running; 1 restarts; ready, ready]
sidecar-not-started:
  init: [{<<: *side, startupProbe: {tcpSocket: {port: 1}, failureThreshold: 1000}}]
  steps: [event Unhealthy]
sidecar-not-ready:
  init: [{<<: *side, readinessProbe: {tcpSocket: {port: 1}}}]
  steps: [container c running, event Unhealthy]
gate-absent: {pod: {readinessGates: [{conditionType: example.org/a}, {conditionType: example.org/b}]}, steps: [container c running; 0 restarts; ready], quick: true}
gate-false-then-true:
  pod: {readinessGates: [{conditionType: example.org/a}]}
  steps:
  - container c running; 0 restarts; ready
  - status: {conditions: [{type: example.org/a, status: "False"}]}
  - pause: 15
  - look:
  - status: {conditions: [{type: example.org/a, status: "True"}]}
  - ready
probe-exec-variables:
  c:
    env: [{name: A, value: x}, {name: B, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
    readinessProbe: {exec: {command: [sh, -c, "[ -e /said ] || echo '$(A) $(B) $(C)' > /proc/1/fd/1; touch /said"]}, timeoutSeconds: 30}
  steps: [ready]
probe-http:
  sh: &web "trap exit TERM; mkdir -p /www/dir; echo > /www/index.html; echo > /www/dir/index.html; httpd -p 8080 -h /www; sleep 3600 & wait"
  c: {ports: [{name: web, containerPort: 8080}], readinessProbe: {httpGet: {port: web, path: dir}, periodSeconds: 3, timeoutSeconds: 9}}
  steps: [ready]
  ignore: [Unhealthy]
probe-http-not-found: {sh: *web, c: {readinessProbe: {httpGet: {port: 8080, path: /none}}}, steps: [container c running, event Unhealthy]}
probe-http-headers:
  sh: &listen "trap exit TERM; printf 'HTTP/1.1 200 OK\\r\\nContent-Length: 0\\r\\n\\r\\n' > /a; nc -l -p 8080 -e sh -c 'while read l && [ ${#l} -gt 1 ]; do echo $l; done > /r; cat /a'; sed 's,probe/.*,probe,' /r | tr -d '\\r' | sort; echo end; sleep 3600 & wait"
  c: {startupProbe: {httpGet: {port: 8080, path: "/a b?c=d", httpHeaders: [{name: X-One, value: "1"}, {name: Host, value: example.org}]}, periodSeconds: 2, timeoutSeconds: 30, failureThreshold: 100}}
  steps: [ready, {logs: end}]
  ignore: [Unhealthy]
probe-tcp: {sh: *web, c: {readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 3, successThreshold: 2}}, steps: [ready], ignore: [Unhealthy]}
probe-no-such-port: {c: {readinessProbe: {httpGet: {port: none}}}, steps: [container c running, {pause: 15}]}
probe-initial-delay: {c: {readinessProbe: {tcpSocket: {port: 1}, initialDelaySeconds: 1000}, livenessProbe: {tcpSocket: {port: 1}, initialDelaySeconds: 1000}}, steps: [container c running, {pause: 5}]}
probe-turns-unready:
  c: {readinessProbe: {exec: {command: [test, "!", -e, /go]}, periodSeconds: 4, failureThreshold: 1, timeoutSeconds: 30}}
  steps: [ready, {touch: /go}, condition Ready False]
liveness-never-restarts: {sh: &obeys "trap 'exit 0' TERM; sleep 3600 & wait", c: {livenessProbe: &dead {tcpSocket: {port: 1}, failureThreshold: 1, initialDelaySeconds: 5, periodSeconds: 2}}}
liveness-on-failure:
  sh: &second "trap 'exit 0' TERM; [ -e /d/ran ] && httpd -p 1; touch /d/ran; sleep 3600 & wait"
  mount: *d
  pod: *failure
  c: {livenessProbe: {<<: *dead, failureThreshold: 3}}
  steps: [container c running; 1 restarts; ready]
startup-fails: {sh: *second, mount: *d, pod: *always, c: {startupProbe: {<<: *dead, failureThreshold: 3}}, steps: [container c running; 1 restarts; ready]}
startup-holds-the-others: {c: {startupProbe: {tcpSocket: {port: 1}, failureThreshold: 1000}, livenessProbe: *dead}, steps: [event Unhealthy, {pause: 10}]}
post-start: {sh: "until [ -s /f ]; do sleep 1; done; cat /f; sleep 5", c: {env: [{name: A, value: x}], lifecycle: {postStart: {exec: {command: [sh, -c, "echo '$(A)' $A > /f"]}}}}}
post-start-sleep: {c: {lifecycle: {postStart: {sleep: {seconds: 1}}}}, steps: [ready]}
post-start-fails: {sh: *obeys, c: {lifecycle: {postStart: {exec: {command: [sh, -c, sleep 2; exit 1]}}}}}
post-start-holds-the-next:
  mount: *d
  c: {lifecycle: {postStart: {exec: {command: [sh, -c, sleep 3; echo hook > /d/f]}}}}
  more: [{name: other, sh: cat /d/f}]
  steps: [container other terminated]
pre-stop-then-signal:
  sh: &told "trap 'echo $N signal >> /j/j; exit' TERM; sleep 3600 & wait"
  mount: &j {j: {hostPath: {path: "/var/log/parity/{namespace}/{name}", type: DirectoryOrCreate}}}
  c: {lifecycle: {preStop: {exec: {command: [sh, -c, "sleep 1; echo hook >> /j/j"]}}}}
  steps: &deleted [ready, {delete: null}, gone]
pre-stop-fails: {sh: *told, mount: *j, c: {lifecycle: {preStop: {exec: {command: ["false"]}}}}, steps: *deleted}
pre-stop-http-not-found: {sh: *web, c: {lifecycle: {preStop: {httpGet: {port: 8080, path: /none}}}}, steps: [ready, {pause: 3}, {delete: null}, gone]}
pre-stop-http-refused: {c: {lifecycle: {preStop: {httpGet: {port: 1}}}}, steps: *deleted}
pre-stop-http-headers:
  sh: "trap exit TERM; printf 'HTTP/1.1 200 OK\\r\\nContent-Length: 0\\r\\n\\r\\n' > /a; nc -l -p 8080 -e sh -c 'while read l && [ ${#l} -gt 1 ]; do echo $l; done | grep -E \"GET|Agent|X-\" | cut -d/ -f1 > /j/j; cat /a' & sleep 3600 & wait"
  mount: *j
  c: {lifecycle: {preStop: {httpGet: {port: 8080, path: /stop, httpHeaders: [{name: X-One, value: "1"}]}}}}
  steps: [ready, {pause: 3}, {delete: null}, gone]
pre-stop-longer-than-grace: {sh: *told, mount: *j, pod: {terminationGracePeriodSeconds: 1000}, c: {lifecycle: {preStop: {sleep: {seconds: 900}}}}, steps: [ready, {delete: 2}, gone]}
pre-stop-not-after-exit: {sh: exit 0, mount: *j, c: {lifecycle: {preStop: {exec: {command: [sh, -c, echo hook > /j/j]}}}}}
sidecars-end-last:
  sh: "trap 'sleep 4; echo main signal >> /j/j; exit' TERM; sleep 3600 & wait"
  mount: *j
  pod: {terminationGracePeriodSeconds: 200}
  init:
  - {<<: *side, name: first, sh: *told, env: [{name: N, value: first}], lifecycle: {preStop: {exec: {command: [sh, -c, echo first hook >> /j/j]}}}}
  - {<<: *side, name: second, sh: *told, env: [{name: N, value: second}]}
  steps: *deleted
no-grace-still-signals: {sh: *told, mount: *j, pod: {terminationGracePeriodSeconds: 0}, steps: [ready, {pause: 2}, {delete: null}, {wrote: signal}, gone]}
deleted-and-killed: {sh: sleep 3600, meta: &kept {finalizers: [example.org/kept]}, steps: [ready, {delete: 1}, ended, {look: null}, &release {patch: {metadata: {finalizers: null}}}, gone]}
deleted-and-obeys: {sh: *obeys, pod: *always, meta: *kept, steps: [ready, {pause: 2}, {delete: null}, ended, {look: null}, *release, gone]}
deleted-in-init: {init: [{name: i, sh: *obeys}, {name: k}], meta: *kept, steps: [container i running, {pause: 2}, {delete: null}, ended, {look: null}, *release, gone]}
deleted-without-image: {c: {image: "absent:1", imagePullPolicy: Never}, meta: *kept, steps: [container c ErrImageNeverPull, {delete: null}, ended, {look: null}, *release, gone]}
deleted-without-volume: {mount: {v: {secret: {secretName: none}}}, meta: *kept, steps: [event FailedMount, {delete: null}, ended, {look: null}, *release, gone]}
# The real kubelet reports a back-off only at its end, so the deletion cannot wait for that.
deleted-in-crash-loop: {sh: exit 1, pod: *always, meta: *kept, steps: [container c ; 2 restarts, {pause: 4}, {delete: null}, ended, {look: null}, *release, gone]}
deleted-after-its-end: {sh: exit 0, steps: [ended, {delete: null}, gone]}
debug-container: {steps: [ready, {debug: {sh: echo debugging}}, container debug terminated]}
debug-target: {steps: [ready, {debug: {sh: grep -c 3600 /proc/1/cmdline, targetContainerName: c}}, container debug terminated]}
debug-during-init: {init: [{name: i}], steps: [container i running, {debug: {}}, container debug running]}
deleted-in-post-start:
  sh: *told
  mount: *j
  c: {lifecycle: {postStart: {exec: {command: [sh, -c, echo hook >> /j/j; sleep 20]}}}}
  steps: [{wrote: hook}, {pause: 2}, {delete: null}, gone]
deleted-in-startup-probe:
  sh: *told
  mount: *j
  meta: *kept
  c: {startupProbe: {tcpSocket: {port: 1}, failureThreshold: 1000}, lifecycle: &hook {preStop: {exec: {command: [sh, -c, echo hook >> /j/j]}}}}
  steps: [event Unhealthy, {delete: null}, ended, {look: null}, *release, gone]
deleted-before-sidecar-starts:
  init: [{<<: *side, sh: *told, lifecycle: *hook, startupProbe: {tcpSocket: {port: 1}, failureThreshold: 1000}}]
  mount: *j
  meta: *kept
  steps: [event Unhealthy, {delete: null}, ended, {look: null}, *release, gone]
deleted-without-sandbox:
  pod: {hostUsers: false}
  meta: *kept
  steps: [event FailedCreatePodSandBox, {delete: null}, ended, {look: null}, *release, gone]
  embedded:
    why: it has user namespaces, so something else must fail
    pod: {securityContext: {sysctls: [{name: net.ipv4.ip_unprivileged_port_start, value: none}]}}
deleted-without-secret: {c: {envFrom: [{secretRef: {name: none}}]}, meta: *kept, steps: [container c ConfigError, {delete: null}, ended, {look: null}, *release, gone]}
deleted-in-pull-back-off: {c: {image: "localhost:1/absent:2"}, meta: *kept, steps: [event BackOff, {delete: null}, ended, {look: null}, *release, gone]}
deleted-after-rejection: {pod: {nodeSelector: {disk: tape}}, steps: [ended, {delete: null}, gone]}
deleted-twice:
  sh: "trap 'echo signal > /j/j' TERM; while :; do sleep 3600 & wait; done"
  mount: *j
  steps: [ready, {pause: 2}, {delete: null}, {wrote: signal}, {delete: 1}, gone]
deleted-by-force: {sh: *told, mount: *j, c: {lifecycle: *hook}, steps: [ready, {pause: 2}, {delete: 0}, gone, {wrote: signal}]}
deleted-with-debugger:
  meta: *kept
  steps: [ready, {debug: {}}, container debug running, {pause: 2}, {delete: null}, ended, {look: null}, *release, gone]
deleted-while-killed-by-probe:
  sh: "trap 'echo signal > /j/j' TERM; until [ -e /go ]; do sleep 1; done; exit 5"
  mount: *j
  meta: *kept
  pod: {terminationGracePeriodSeconds: 1000}
  c: {livenessProbe: *dead}
  steps: [{wrote: signal}, {delete: null}, {pause: 5}, {touch: /go}, ended, {look: null}, *release, gone]
probe-own-grace:
  sh: "[ -e /d/ran ] && httpd -p 1 && trap exit TERM; touch /d/ran; sleep 3600 & wait"
  mount: *d
  pod: {restartPolicy: Always, terminationGracePeriodSeconds: 1000}
  c: {livenessProbe: {<<: *dead, failureThreshold: 3, terminationGracePeriodSeconds: 1}}
  steps: [container c running; 1 restarts; ready]
probe-other-host:
  c:
    readinessProbe: {tcpSocket: {host: 127.0.0.1, port: 10248}, periodSeconds: 3}
    startupProbe: {httpGet: {host: 127.0.0.1, port: 10248, path: /healthz}, periodSeconds: 3, timeoutSeconds: 9}
  steps: [ready]
probe-https: {c: {readinessProbe: {httpGet: {scheme: HTTPS, host: 127.0.0.1, port: 10250}, timeoutSeconds: 9}}, steps: [container c running, {told: "statuscode"}], differs: {told: {ours: "Readiness probe failed: HTTP probe failed with statuscode: 401", why: our server authenticates before it looks at the path}}}
hook-tcp: {sh: *obeys, c: {lifecycle: {preStop: {tcpSocket: {port: 1}}}}, steps: *deleted}
# A server of gRPC's health check, made of ready frames of HTTP/2. The service "sick" is not serving, and "none" has no check.
probe-grpc:
  sh: &grpc |
    trap exit TERM
    cat > /answer <<'E'
    say() { echo $* | tr -d ' ' | xxd -r -p; }
    heard=`mktemp`; exec 3<&0; cat <&3 > $heard &
    say 000000 04 00 00000000 000000 04 01 00000000
    for _ in `seq 100`; do xxd -p $heard | tr -d '\n' | grep -q 000100000001 && break; sleep 0.2; done
    sleep 0.2; health=01; code=3030
    grep -q sick $heard && health=02
    say 000014 01 04 00000001 88 0f10 10 6170706c69636174696f6e2f67727063
    if grep -q none $heard; then code=3132; else say 000007 00 00 00000001 00 00000002 08 $health; fi
    say 000010 01 05 00000001 00 0b 677270632d737461747573 02 $code
    wait
    E
    nc -ll -p 9000 -e sh /answer & wait
  c: {readinessProbe: {grpc: {port: 9000}, periodSeconds: 5, timeoutSeconds: 20}}
  steps: [ready]
  ignore: [Unhealthy]
probe-grpc-not-serving: {sh: *grpc, c: {readinessProbe: {grpc: {port: 9000, service: sick}, timeoutSeconds: 20}}, steps: [container c running, {told: unhealthy}]}
probe-grpc-no-check: {sh: *grpc, c: {readinessProbe: {grpc: {port: 9000, service: none}, timeoutSeconds: 20}}, steps: [container c running, {told: implement}]}
probe-grpc-closed: {sh: *obeys, c: {livenessProbe: {grpc: {port: 9000}, failureThreshold: 1, initialDelaySeconds: 5}}, steps: [ended, {told: "probe failed"}]}
