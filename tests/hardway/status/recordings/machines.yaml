'healthy: status -o json':
  code: 0
  output:
    name: far
    state: healthy
    cause: null
    units:
    - {host: controller-0, address: 127.9.8.10, unit: etcdlite, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: apiserver, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: controllers, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: scheduler, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: metricsserver, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: addonmanager, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: podnetwork, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: joining, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: containerd, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: kubelet, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: kubeproxy, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: podnetwork, state: running, restarts: <int>, trouble: null}
    - {host: balancer, address: 127.9.8.30, unit: haproxy, state: running, restarts: <int>, trouble: null}
    nodes:
    - {node: worker-0, state: Ready, podCIDR: null}
    pods: []
    troubles: []
  errors: ''
'healthy: why node/worker-0 -o json':
  code: 0
  output:
    object: {apiVersion: v1, kind: Node, namespace: '', name: worker-0}
    state: healthy
    cause: null
    chain: []
    notes: []
    inspected: [controller-0, worker-0, balancer]
    logs: []
    scheduling: null
  errors: ''
'kubelet stopped: status -o json':
  code: 4
  output:
    name: far
    state: degraded
    cause: 'worker-0: kubelet does not run (its state is dead)'
    units:
    - {host: controller-0, address: 127.9.8.10, unit: etcdlite, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: apiserver, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: controllers, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: scheduler, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: metricsserver, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: addonmanager, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: podnetwork, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: joining, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: containerd, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: kubelet, state: dead, restarts: <int>, trouble: does not run}
    - {host: worker-0, address: 127.9.8.20, unit: kubeproxy, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: podnetwork, state: running, restarts: <int>, trouble: null}
    - {host: balancer, address: 127.9.8.30, unit: haproxy, state: running, restarts: <int>, trouble: null}
    nodes:
    - {node: worker-0, state: NotReady, podCIDR: null}
    pods: []
    troubles:
    - {name: units, ok: false, detail: 'worker-0: kubelet does not run (its state is dead)', remedy: Run `hardway start worker-0 kubelet`., fatal: true}
    - {name: node, ok: false, detail: worker-0 is NotReady, remedy: hardway why node/worker-0, fatal: true}
  errors: ''
'kubelet stopped: why node/worker-0 -o json':
  code: 0
  output:
    object: {apiVersion: v1, kind: Node, namespace: '', name: worker-0}
    state: unhealthy
    cause:
      object: {apiVersion: v1, kind: Node, namespace: '', name: worker-0}
      title: On worker-0, kubelet does not run (its state is dead)
      words: ''
      advice: Run `hardway start worker-0 kubelet`.
      daemon: kubelet
      source: ''
      field: ''
      log: null
    chain:
    - object: {apiVersion: v1, kind: Node, namespace: '', name: worker-0}
      title: Its kubelet is not running, or cannot use the API
      words: ''
      advice: On worker-0, see `systemctl status kubelet` and `journalctl -u kubelet`. If the host does not respond, see `hardway status`.
      daemon: kube-controller-manager
      source: controllers/nodelifecycle/health.py
      field: ''
      log: null
    - object: {apiVersion: v1, kind: Node, namespace: '', name: worker-0}
      title: On worker-0, kubelet does not run (its state is dead)
      words: ''
      advice: Run `hardway start worker-0 kubelet`.
      daemon: kubelet
      source: ''
      field: ''
      log: null
    notes: []
    inspected: [controller-0, worker-0, balancer]
    logs: [kubelet on worker-0]
    scheduling: null
  errors: ''
'no quorum: status -o json':
  code: 4
  output:
    name: far
    state: degraded
    cause: 'controller-0: etcdlite has exited <n> times in a row (exit-code 1): the end of the log'
    units:
    - {host: controller-0, address: 127.9.8.10, unit: etcdlite, state: auto-restart, restarts: <int>, trouble: does not run}
    - {host: controller-0, address: 127.9.8.10, unit: apiserver, state: running, restarts: <int>, trouble: 'responds with 500, since this is not ready: etcd'}
    - {host: controller-0, address: 127.9.8.10, unit: controllers, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: scheduler, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: metricsserver, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: addonmanager, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: podnetwork, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: joining, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: containerd, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: kubelet, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: kubeproxy, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: podnetwork, state: running, restarts: <int>, trouble: null}
    - {host: balancer, address: 127.9.8.30, unit: haproxy, state: running, restarts: <int>, trouble: null}
    troubles:
    - {name: units, ok: false, detail: 'controller-0: etcdlite has exited <n> times in a row (exit-code 1): the end of the log', remedy: hardway logs controller-0 etcdlite, fatal: true}
    - {name: units, ok: false, detail: 'controller-0: apiserver: responds with 500, since this is not ready: etcd', remedy: hardway logs controller-0 apiserver, fatal: true}
    - {name: etcd, ok: false, detail: 'etcd has no quorum: it needs 1 of 1 members, and there is no response from controller-0. So the API can neither read nor write; running pods go on', remedy: 'Read `hardway logs controller-0 etcdlite`, and `hardway chaos active` for faults. If their data is lost, see `hardway restore --help`.', fatal: true}
    - {name: API, ok: false, detail: 'API at https://127.0.0.1:<port>: 500: etcdserver: request timed out', remedy: '', fatal: true}
  errors: ''
'no quorum: why node/worker-0 -o json': {code: 1, output: '', errors: 'hardway: the API fails (500: etcdserver: request timed out). Cause: controller-0: etcd does not run (its state is auto-restart): the end of the log.

    Read `hardway logs controller-0 etcdlite`.

    etcd has no quorum: it needs 1 of 1 members, and there is no response from controller-0. So the API can neither read nor write; running pods go on.

    Read `hardway logs controller-0 etcdlite`, and `hardway chaos active` for faults. If their data is lost, see `hardway restore --help`.'}
'scheduler without lease: status -o json':
  code: 4
  output:
    name: far
    state: degraded
    cause: 'controller-0: kube-scheduler runs, but nobody has renewed its lease for <n> s'
    units:
    - {host: controller-0, address: 127.9.8.10, unit: etcdlite, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: apiserver, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: controllers, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: scheduler, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: metricsserver, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: addonmanager, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: podnetwork, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: joining, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: containerd, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: kubelet, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: kubeproxy, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: podnetwork, state: running, restarts: <int>, trouble: null}
    - {host: balancer, address: 127.9.8.30, unit: haproxy, state: running, restarts: <int>, trouble: null}
    nodes:
    - {node: worker-0, state: Ready, podCIDR: null}
    pods: []
    troubles:
    - {name: health, ok: false, detail: 'controller-0: kube-scheduler runs, but nobody has renewed its lease for <n> s', remedy: hardway logs controller-0 scheduler, fatal: true}
  errors: ''
'worker unreachable: status -o json':
  code: 4
  output:
    name: far
    state: degraded
    cause: 'worker-0: the host could not be reached (it is not reachable)'
    units:
    - {host: controller-0, address: 127.9.8.10, unit: etcdlite, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: apiserver, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: controllers, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: scheduler, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: metricsserver, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: addonmanager, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: podnetwork, state: running, restarts: <int>, trouble: null}
    - {host: controller-0, address: 127.9.8.10, unit: joining, state: running, restarts: <int>, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: null, state: unknown, restarts: null, trouble: 'worker-0: it is not reachable'}
    - {host: balancer, address: 127.9.8.30, unit: haproxy, state: running, restarts: <int>, trouble: null}
    nodes:
    - {node: worker-0, state: Ready, podCIDR: null}
    pods: []
    troubles:
    - {name: host, ok: false, detail: 'worker-0: the host could not be reached (it is not reachable)', remedy: 'Check that ssh can log in to ssh://root@127.9.8.20. The daemons there may work well.', fatal: true}
  errors: ''
'worker unreachable: why node/worker-0 -o json':
  code: 0
  output:
    object: {apiVersion: v1, kind: Node, namespace: '', name: worker-0}
    state: unknown
    cause: null
    chain: []
    notes: ['worker-0 could not be looked at: it is not reachable.']
    inspected: [controller-0, balancer]
    logs: []
    scheduling: null
  errors: ''
'key refused: status -o json':
  code: 1
  output:
    name: far
    state: unknown
    cause: 'controller-0: the host could not be reached (ssh lets root in with none of your keys)'
    units:
    - {host: controller-0, address: 127.9.8.10, unit: null, state: unknown, restarts: null, trouble: 'controller-0: ssh lets root in with none of your keys'}
    - {host: worker-0, address: 127.9.8.20, unit: null, state: unknown, restarts: null, trouble: 'worker-0: ssh lets root in with none of your keys'}
    - {host: balancer, address: 127.9.8.30, unit: null, state: unknown, restarts: null, trouble: 'balancer: ssh lets root in with none of your keys'}
    nodes:
    - {node: worker-0, state: Ready, podCIDR: null}
    pods: []
    troubles:
    - {name: host, ok: false, detail: 'controller-0: the host could not be reached (ssh lets root in with none of your keys)', remedy: 'Check that ssh can log in to ssh://root@127.9.8.10. The daemons there may work well.', fatal: true}
    - {name: host, ok: false, detail: 'worker-0: the host could not be reached (ssh lets root in with none of your keys)', remedy: 'Check that ssh can log in to ssh://root@127.9.8.20. The daemons there may work well.', fatal: true}
    - {name: host, ok: false, detail: 'balancer: the host could not be reached (ssh lets root in with none of your keys)', remedy: 'Check that ssh can log in to ssh://root@127.9.8.30. The daemons there may work well.', fatal: true}
  errors: ''
'key refused: why node/worker-0 -o json':
  code: 0
  output:
    object: {apiVersion: v1, kind: Node, namespace: '', name: worker-0}
    state: unknown
    cause: null
    chain: []
    notes: ['controller-0 could not be looked at: ssh lets root in with none of your keys.', 'worker-0 could not be looked at: ssh lets root in with none of your keys.', 'balancer could not be looked at: ssh lets root in with none of your keys.']
    inspected: []
    logs: []
    scheduling: null
  errors: ''
'down: status -o json':
  code: 3
  output:
    name: far
    state: down
    cause: null
    units:
    - {host: controller-0, address: 127.9.8.10, unit: etcdlite, state: dead, restarts: <int>, trouble: does not run}
    - {host: controller-0, address: 127.9.8.10, unit: apiserver, state: dead, restarts: <int>, trouble: does not run}
    - {host: controller-0, address: 127.9.8.10, unit: controllers, state: dead, restarts: <int>, trouble: does not run}
    - {host: controller-0, address: 127.9.8.10, unit: scheduler, state: dead, restarts: <int>, trouble: does not run}
    - {host: controller-0, address: 127.9.8.10, unit: metricsserver, state: dead, restarts: <int>, trouble: does not run}
    - {host: controller-0, address: 127.9.8.10, unit: addonmanager, state: dead, restarts: <int>, trouble: does not run}
    - {host: controller-0, address: 127.9.8.10, unit: podnetwork, state: dead, restarts: <int>, trouble: does not run}
    - {host: controller-0, address: 127.9.8.10, unit: joining, state: dead, restarts: <int>, trouble: does not run}
    - {host: worker-0, address: 127.9.8.20, unit: containerd, state: dead, restarts: <int>, trouble: does not run}
    - {host: worker-0, address: 127.9.8.20, unit: kubelet, state: dead, restarts: <int>, trouble: does not run}
    - {host: worker-0, address: 127.9.8.20, unit: kubeproxy, state: dead, restarts: <int>, trouble: does not run}
    - {host: worker-0, address: 127.9.8.20, unit: podnetwork, state: dead, restarts: <int>, trouble: does not run}
    - {host: balancer, address: 127.9.8.30, unit: haproxy, state: dead, restarts: <int>, trouble: does not run}
    troubles: []
  errors: ''
'down, one unreachable: status -o json':
  code: 1
  output:
    name: far
    state: unknown
    cause: 'controller-0: the host could not be reached (it is not reachable)'
    units:
    - {host: controller-0, address: 127.9.8.10, unit: null, state: unknown, restarts: null, trouble: 'controller-0: it is not reachable'}
    - {host: worker-0, address: 127.9.8.20, unit: containerd, state: dead, restarts: <int>, trouble: does not run}
    - {host: worker-0, address: 127.9.8.20, unit: kubelet, state: dead, restarts: <int>, trouble: does not run}
    - {host: worker-0, address: 127.9.8.20, unit: kubeproxy, state: dead, restarts: <int>, trouble: does not run}
    - {host: worker-0, address: 127.9.8.20, unit: podnetwork, state: dead, restarts: <int>, trouble: does not run}
    - {host: balancer, address: 127.9.8.30, unit: haproxy, state: dead, restarts: <int>, trouble: does not run}
    nodes:
    - {node: worker-0, state: Ready, podCIDR: null}
    pods: []
    troubles:
    - {name: host, ok: false, detail: 'controller-0: the host could not be reached (it is not reachable)', remedy: 'Check that ssh can log in to ssh://root@127.9.8.10. The daemons there may work well.', fatal: true}
    - {name: units, ok: false, detail: 'worker-0: containerd does not run (its state is dead)', remedy: Run `hardway start worker-0 containerd`., fatal: true}
    - {name: units, ok: false, detail: 'worker-0: kubelet does not run (its state is dead)', remedy: Run `hardway start worker-0 kubelet`., fatal: true}
    - {name: units, ok: false, detail: 'worker-0: kube-proxy does not run (its state is dead)', remedy: Run `hardway start worker-0 kubeproxy`., fatal: true}
    - {name: units, ok: false, detail: 'worker-0: podnetwork does not run (its state is dead)', remedy: Run `hardway start worker-0 podnetwork`., fatal: true}
    - {name: units, ok: false, detail: 'balancer: haproxy does not run (its state is dead)', remedy: Run `hardway start balancer haproxy`., fatal: true}
  errors: ''
'not installed: status -o json':
  code: 3
  output:
    name: far
    state: down
    cause: null
    units:
    - {host: controller-0, address: 127.9.8.10, unit: null, state: not installed, restarts: null, trouble: null}
    - {host: worker-0, address: 127.9.8.20, unit: null, state: not installed, restarts: null, trouble: null}
    - {host: balancer, address: 127.9.8.30, unit: null, state: not installed, restarts: null, trouble: null}
    troubles: []
  errors: ''
