# The endpoint that a pod's status gives its Service.
endpoint-ready:
  meta: &own {labels: {app: "{name}"}}
  objects: &service [{kind: Service, metadata: {name: "{name}"}, spec: &spec {selector: {app: "{name}"}, ports: [{port: 80, targetPort: web}]}}]
  c: &web {ports: [{name: web, containerPort: 8080}]}
  steps: [ready, {endpoints: ready serving}]
endpoint-during-init: {meta: *own, objects: *service, c: *web, init: [{name: i}], steps: [container i running, {endpoints: unready}]}
endpoint-turns-unready:
  meta: *own
  objects: *service
  c: &probed {<<: *web, readinessProbe: {exec: {command: [test, "!", -e, /go]}, periodSeconds: 4, failureThreshold: 1, timeoutSeconds: 30}}
  steps: [ready, {endpoints: ready serving}, {touch: /go}, condition Ready False, {endpoints: unready}]
endpoint-with-gate:
  meta: *own
  objects: *service
  c: *web
  pod: {readinessGates: [{conditionType: example.org/a}]}
  steps:
  - container c running; 0 restarts; ready
  - endpoints: unready
  - status: {conditions: [{type: example.org/a, status: "True"}]}
  - ready
  - endpoints: ready serving
endpoint-while-terminating:
  sh: until [ -e /end ]; do sleep 1; done
  meta: *own
  objects: *service
  c: *probed
  pod: {terminationGracePeriodSeconds: 1000}
  steps: [ready, {delete: null}, {pause: 10}, {endpoints: serving terminating}, {touch: /go}, {endpoints: terminating}, {touch: /end}, gone, {endpoints: none}]
endpoint-after-the-end:
  sh: until [ -e /go ]; do sleep 1; done
  meta: *own
  objects: *service
  c: *web
  steps: [ready, {endpoints: ready serving}, {touch: /go}, ended, {endpoints: none}]
endpoint-of-sidecar: {meta: *own, objects: *service, init: [{<<: *web, name: side, restartPolicy: Always}], steps: [ready, {endpoints: ready serving}]}
endpoint-on-the-node: {meta: *own, objects: *service, c: {ports: [{name: web, containerPort: 18083}]}, pod: {hostNetwork: true}, steps: [ready, {endpoints: ready serving}]}
endpoint-with-name:
  meta: *own
  objects: [{kind: Service, metadata: {name: "{name}"}, spec: {<<: *spec, clusterIP: None, publishNotReadyAddresses: true}}]
  c: *web
  pod: {hostname: me, subdomain: "{name}"}
  init: [{name: i}]
  steps: [container i running, {endpoints: ready}]
