# Pods of the details; tests/e2e/test_pod_details.py says what is to come of them. NODE and PYTHON are filled in.
apiVersion: v1
kind: Pod
metadata: {name: gated, labels: {colour: blue}}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  readinessGates: [{conditionType: example.test/lit}]
  volumes:
    - {name: about, downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}}
    - {name: scratch, emptyDir: {}}
    - {name: perhaps, configMap: {name: never-there, optional: true}}
  containers:
    - name: main
      image: busybox:1.35
      command: [sh, -c, "echo early; exec sleep 3600"]
      env: [{name: ME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
      resources: {requests: {cpu: 10m}}
      volumeMounts:
        - {name: about, mountPath: /about}
        - {name: perhaps, mountPath: /perhaps}
        - {name: scratch, mountPath: /mine, subPathExpr: of-$(ME)}
        - {name: scratch, mountPath: /all, readOnly: true}
---
apiVersion: v1
kind: Pod
metadata: {name: equal}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  shareProcessNamespace: true
  dnsPolicy: Default
  containers:
    - name: main
      image: busybox:1.35
      command: [sleep, "3601"]
      resources: {limits: {cpu: 20m, memory: 16Mi}}
    - name: other
      image: busybox:1.35
      command: [sleep, "3602"]
      resources: {limits: {cpu: 20m, memory: 16Mi}}
---
apiVersion: v1
kind: Pod
metadata: {name: hostdns}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  hostNetwork: true
  dnsPolicy: ClusterFirstWithHostNet
  containers: [{name: main, image: "busybox:1.35", command: [sleep, "3600"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: farewell}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 30
  volumes: [{name: notes, hostPath: {path: /var/lib/e2e-farewell, type: DirectoryOrCreate}}]
  containers:
    - name: main
      image: busybox:1.35
      command: [sh, -c, "trap 'echo term >> /notes/order; exit 0' TERM; while :; do sleep 0.2; done"]
      lifecycle: {preStop: {exec: {command: [sh, -c, "sleep 1; echo hook >> /notes/order"]}}}
      volumeMounts: [{name: notes, mountPath: /notes}]
---
apiVersion: v1
kind: Pod
metadata: {name: second-try}
spec:
  nodeName: NODE
  restartPolicy: OnFailure
  volumes: [{name: notes, emptyDir: {}}]
  containers:
    - name: main
      image: busybox:1.35
      command: [sh, -c, "[ -e /notes/tried ] && exit 0; touch /notes/tried; exit 1"]
      volumeMounts: [{name: notes, mountPath: /notes}]
---
apiVersion: v1
kind: Pod
metadata: {name: messages}
spec:
  nodeName: NODE
  restartPolicy: Never
  containers:
    - name: main
      image: busybox:1.35
      command: [sh, -c, "echo custom > /tmp/why; exit 2"]
      terminationMessagePath: /tmp/why
    - name: other
      image: busybox:1.35
      command: [sh, -c, "echo last words; exit 3"]
      terminationMessagePolicy: FallbackToLogsOnError
---
apiVersion: v1
kind: Pod
metadata: {name: never-pulled}
spec:
  nodeName: NODE
  containers: [{name: main, image: "example.test/absent:1", imagePullPolicy: Never}]
---
apiVersion: v1
kind: Pod
metadata: {name: as-root}
spec:
  nodeName: NODE
  containers:
    - {name: main, image: "busybox:1.35", command: [sleep, "3600"], securityContext: {runAsNonRoot: true}}
---
apiVersion: v1
kind: Pod
metadata: {name: unsafe}
spec:
  nodeName: NODE
  securityContext: {sysctls: [{name: kernel.msgmax, value: "65536"}]}
  containers: [{name: main, image: "busybox:1.35", command: [sleep, "3600"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: huge}
spec:
  nodeName: NODE
  containers: [{name: main, image: "busybox:1.35", resources: {requests: {cpu: "1000"}}}]
---
apiVersion: v1
kind: Pod
metadata: {name: full-volume}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  volumes: [{name: small, emptyDir: {sizeLimit: 1Mi}}]
  containers:
    - name: main
      image: busybox:1.35
      command: [sh, -c, "head -c 3000000 /dev/zero > /small/x; exec sleep 3600"]
      volumeMounts: [{name: small, mountPath: /small}]
---
apiVersion: v1
kind: Pod
metadata: {name: full-layer}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  containers:
    - name: main
      image: busybox:1.35
      command: [sh, -c, "head -c 6000000 /dev/zero > /x; exec sleep 3600"]
      resources: {limits: {ephemeral-storage: 2Mi}}
---
apiVersion: v1
kind: Pod
metadata: {name: pathless}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  volumes: [{name: path, hostPath: {path: /var/lib/e2e-comes-later, type: Directory}}]
  containers:
    - name: main
      image: busybox:1.35
      command: [sleep, "3600"]
      volumeMounts: [{name: path, mountPath: /path}]
---
apiVersion: v1
kind: Pod
metadata: {name: secretless}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  securityContext: {fsGroup: 2000}
  volumes:
    - name: hidden
      secret: {secretName: comes-later, items: [{key: word, path: deep/word, mode: 0400}]}
  containers:
    - name: main
      image: busybox:1.35
      command: [sleep, "3600"]
      volumeMounts: [{name: hidden, mountPath: /hidden}]
---
# A registry that wants a name and a password, on the node's loopback, where the runtime speaks plain HTTP.
apiVersion: v1
kind: Pod
metadata: {name: registry}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  hostNetwork: true
  volumes:
    - {name: busybox, hostPath: {path: BUSYBOX, type: File}}
    - {name: code, configMap: {name: registry}}
  containers:
    - name: main
      image: PYTHON
      command: [python3, /code/registry.py]
      readinessProbe: {tcpSocket: {host: 127.0.0.1, port: 5055}, periodSeconds: 1}
      volumeMounts:
        - {name: busybox, mountPath: /busybox}
        - {name: code, mountPath: /code}
---
apiVersion: v1
kind: Pod
metadata: {name: private}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  imagePullSecrets: [{name: registry}]
  containers: [{name: main, image: "127.0.0.1:5055/private:1"}]
