# One pod for each thing that a kubelet does; tests/e2e/test_pods.py says what is to come of them.
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {colour: blue, shape: round, size: small}
---
apiVersion: v1
kind: Secret
metadata: {name: hidden}
stringData: {word: sesame}
---
apiVersion: node.k8s.io/v1
kind: RuntimeClass
metadata: {name: crun}
handler: crun
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: e2e-hostpath}
spec:
  capacity: {storage: 1Mi}
  accessModes: [ReadWriteOnce]
  storageClassName: e2e-manual
  persistentVolumeReclaimPolicy: Retain
  hostPath: {path: /var/lib/e2e-volume, type: DirectoryOrCreate}
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [worker-1]}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: kept}
spec:
  accessModes: [ReadWriteOnce]
  storageClassName: e2e-manual
  volumeName: e2e-hostpath
  resources: {requests: {storage: 1Mi}}
---
apiVersion: v1
kind: Pod
metadata: {name: phases, labels: {set: e2e}}
spec:
  terminationGracePeriodSeconds: 3
  volumes: [{name: notes, emptyDir: {}}]
  initContainers:
    - name: first
      image: busybox:1.35
      command: [sh, -c, "echo first >> /notes/order"]
      volumeMounts: [{name: notes, mountPath: /notes}]
    - name: sidecar
      image: busybox:1.35
      restartPolicy: Always
      command: [sh, -c, "echo sidecar >> /notes/order; touch /tmp/up; exec sleep 3600"]
      startupProbe: {exec: {command: [test, -e, /tmp/up]}, periodSeconds: 1}
      volumeMounts: [{name: notes, mountPath: /notes}]
    - name: last
      image: busybox:1.35
      command: [sh, -c, "echo last >> /notes/order"]
      volumeMounts: [{name: notes, mountPath: /notes}]
  containers:
    - name: main
      image: busybox:1.35
      command: [sh, -c, "trap 'exit 0' TERM; echo main >> /notes/order; while :; do sleep 1; done"]
      lifecycle:
        postStart: {exec: {command: [sh, -c, "echo started > /notes/hook"]}}
        preStop: {exec: {command: [sh, -c, "echo stopping > /notes/hook"]}}
      volumeMounts: [{name: notes, mountPath: /notes}]
---
apiVersion: v1
kind: Pod
metadata: {name: probed, labels: {set: e2e}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: web
      image: busybox:1.35
      command: [sh, -c, "mkdir /w; echo ok > /w/health; exec httpd -f -p 8080 -h /w"]
      startupProbe: {httpGet: {path: /health, port: 8080}, periodSeconds: 1, failureThreshold: 60}
      readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
      livenessProbe: {exec: {command: [test, -e, /w/health]}, periodSeconds: 1, failureThreshold: 2}
---
apiVersion: v1
kind: Pod
metadata: {name: crashes, labels: {set: e2e}}
spec:
  containers:
    - name: main
      image: busybox:1.35
      command: [sh, -c, "echo gave up > /dev/termination-log; echo life; exit 3"]
---
apiVersion: v1
kind: Pod
metadata: {name: greedy, labels: {set: e2e}}
spec:
  restartPolicy: Never
  containers:
    - name: main
      image: busybox:1.35
      # containerd listens for OOM kills only after the start, and reports an earlier one as "Error".
      command: [sh, -c, "sleep 5; exec tail /dev/zero"]
      resources: {limits: {memory: 16Mi}}
---
apiVersion: v1
kind: Pod
metadata: {name: imageless, labels: {set: e2e}}
spec:
  containers: [{name: main, image: "registry.invalid/none:1"}]
---
apiVersion: v1
kind: Pod
metadata: {name: unconfigured, labels: {set: e2e}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - name: main
      image: busybox:1.35
      command: [sleep, "3600"]
      envFrom: [{configMapRef: {name: comes-later}}]
---
apiVersion: v1
kind: Pod
metadata: {name: badcommand, labels: {set: e2e}}
spec:
  restartPolicy: Never
  containers: [{name: main, image: "busybox:1.35", command: [/no/such/program]}]
---
apiVersion: v1
kind: Pod
metadata: {name: late, labels: {set: e2e}}
spec:
  activeDeadlineSeconds: 3
  terminationGracePeriodSeconds: 0
  containers: [{name: main, image: "busybox:1.35", command: [sleep, "3600"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: confined, labels: {set: e2e}}
spec:
  terminationGracePeriodSeconds: 0
  runtimeClassName: crun
  hostAliases: [{ip: 192.0.2.7, hostnames: [seven.example]}]
  hostname: named
  subdomain: below
  dnsPolicy: None
  dnsConfig:
    nameservers: [10.32.0.10]
    searches: [example.org]
    options: [{name: ndots, value: "3"}]
  securityContext:
    runAsUser: 1000
    runAsGroup: 3000
    fsGroup: 2000
    supplementalGroups: [4000]
    seccompProfile: {type: RuntimeDefault}
    sysctls: [{name: net.ipv4.ip_unprivileged_port_start, value: "80"}]
  volumes:
    - {name: scratch, emptyDir: {}}
    - {name: memory, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
    - {name: settings, configMap: {name: settings}}
    - {name: hidden, secret: {secretName: hidden, defaultMode: 0400}}
    - name: about
      projected:
        sources:
          - downwardAPI: {items: [{path: name, fieldRef: {fieldPath: metadata.name}}]}
          - serviceAccountToken: {path: token, audience: e2e, expirationSeconds: 600}
  containers:
    - name: main
      image: busybox:1.35
      command: [sleep, "3600"]
      env:
        - {name: COLOUR, valueFrom: {configMapKeyRef: {name: settings, key: colour}}}
        - {name: NODE_ADDRESS, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
        - {name: CPU_LIMIT, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1m}}}
      resources: {requests: {cpu: 20m, memory: 16Mi}, limits: {cpu: 200m, memory: 32Mi}}
      securityContext:
        readOnlyRootFilesystem: true
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}
      volumeMounts:
        - {name: scratch, mountPath: /scratch}
        - {name: memory, mountPath: /memory}
        - {name: settings, mountPath: /one/colour, subPath: colour}
        - {name: settings, mountPath: /settings}
        - {name: hidden, mountPath: /hidden}
        - {name: about, mountPath: /about}
---
apiVersion: v1
kind: Pod
metadata: {name: hostly, labels: {set: e2e}}
spec:
  terminationGracePeriodSeconds: 0
  nodeName: worker-1
  hostPID: true
  hostNetwork: true
  volumes:
    - {name: kept, persistentVolumeClaim: {claimName: kept}}
  containers:
    - name: main
      image: busybox:1.35
      command: [sleep, "3600"]
      volumeMounts: [{name: kept, mountPath: /kept}]
---
apiVersion: v1
kind: Pod
metadata: {name: sized, labels: {set: e2e}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - name: main
      image: busybox:1.35
      command: [sleep, "3600"]
      resources: {requests: {cpu: 20m, memory: 16Mi}, limits: {cpu: 100m, memory: 32Mi}}
      resizePolicy:
        - {resourceName: cpu, restartPolicy: NotRequired}
        - {resourceName: memory, restartPolicy: NotRequired}
