'healthy: status -o json':
  code: 0
  output:
    name: lab
    state: healthy
    cause: null
    units:
    - {host: controller-0, address: 10.240.0.10, unit: etcdlite, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: apiserver, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: controllers, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: scheduler, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: cloudcontroller, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: addonmanager, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: kubelet, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: kubeproxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: balancer, address: 10.240.0.30, unit: haproxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: router, address: 10.240.0.1, unit: gateway, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    members:
    - {member: controller-0, id: <str>, role: leader, term: <int>, revision: <int>, size: <n> KiB}
    apiservers:
    - {apiserver: controller-0, url: 'https://10.240.0.10:6443', state: ready}
    nodes:
    - {node: worker-0, state: Ready, podCIDR: 10.200.0.0/24}
    pods:
    - {namespace: kube-system, phase: Running, count: 2}
    leftOut:
    - {leftOut: storage class, by: 'addons.storage: false', state: 'not replaced, so claims without a class get no volume'}
    - {leftOut: metrics server, by: 'addons.metrics: false', state: 'not replaced, so `kubectl top` and autoscalers have no data'}
    - {leftOut: web page, by: 'addons.webui: false', state: 'not replaced, so there is no web page'}
    - {leftOut: Ingress controller, by: 'addons.ingress: false', state: 'not replaced, so Ingresses are not served'}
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
    inspected: [controller-0, worker-0, balancer, router]
    logs: []
    scheduling: null
  errors: ''
'healthy: why -n kube-system deployment/clusterdns -o json':
  code: 0
  output:
    object: {apiVersion: apps/v1, kind: Deployment, namespace: kube-system, name: clusterdns}
    state: healthy
    cause: null
    chain: []
    notes: []
    inspected: [controller-0, worker-0, balancer, router]
    logs: []
    scheduling: null
  errors: ''
'scheduler stopped: status -o json':
  code: 4
  output:
    name: lab
    state: degraded
    cause: 'controller-0: kube-scheduler does not run (its state is stopped)'
    units:
    - {host: controller-0, address: 10.240.0.10, unit: etcdlite, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: apiserver, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: controllers, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: scheduler, state: stopped, uptime: null, restarts: <int>, lastExit: exit code 0}
    - {host: controller-0, address: 10.240.0.10, unit: cloudcontroller, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: addonmanager, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: kubelet, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: kubeproxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: balancer, address: 10.240.0.30, unit: haproxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: router, address: 10.240.0.1, unit: gateway, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    members:
    - {member: controller-0, id: <str>, role: leader, term: <int>, revision: <int>, size: <n> KiB}
    apiservers:
    - {apiserver: controller-0, url: 'https://10.240.0.10:6443', state: ready}
    nodes:
    - {node: worker-0, state: Ready, podCIDR: 10.200.0.0/24}
    pods:
    - {namespace: default, phase: Pending, count: 1}
    - {namespace: kube-system, phase: Running, count: 2}
    leftOut:
    - {leftOut: storage class, by: 'addons.storage: false', state: 'not replaced, so claims without a class get no volume'}
    - {leftOut: metrics server, by: 'addons.metrics: false', state: 'not replaced, so `kubectl top` and autoscalers have no data'}
    - {leftOut: web page, by: 'addons.webui: false', state: 'not replaced, so there is no web page'}
    - {leftOut: Ingress controller, by: 'addons.ingress: false', state: 'not replaced, so Ingresses are not served'}
    troubles:
    - {name: units, ok: false, detail: 'controller-0: kube-scheduler does not run (its state is stopped)', remedy: Run `hardway start controller-0 scheduler`., fatal: true}
  errors: ''
'scheduler stopped: why pod/waiting -o json':
  code: 0
  output:
    object: {apiVersion: v1, kind: Pod, namespace: default, name: waiting}
    state: unhealthy
    cause:
      object: {apiVersion: coordination.k8s.io/v1, kind: Lease, namespace: kube-system, name: kube-scheduler}
      title: kube-scheduler is not running, or cannot use the API
      words: Its last leader has given up the lease, and no other has taken it.
      advice: On a controller, see `systemctl status kube-scheduler` and `journalctl -u kube-scheduler`. For a static pod, see `crictl ps -a` and its file in /etc/kubernetes/manifests.
      daemon: kube-scheduler
      source: kubeclient/leaderelection.py
      field: ''
      log: null
    chain:
    - object: {apiVersion: v1, kind: Pod, namespace: default, name: waiting}
      title: It waits for the scheduler
      words: ''
      advice: ''
      daemon: kube-scheduler
      source: scheduler/loop.py
      field: ''
      log: null
    - object: {apiVersion: coordination.k8s.io/v1, kind: Lease, namespace: kube-system, name: kube-scheduler}
      title: kube-scheduler is not running, or cannot use the API
      words: Its last leader has given up the lease, and no other has taken it.
      advice: On a controller, see `systemctl status kube-scheduler` and `journalctl -u kube-scheduler`. For a static pod, see `crictl ps -a` and its file in /etc/kubernetes/manifests.
      daemon: kube-scheduler
      source: kubeclient/leaderelection.py
      field: ''
      log: null
    notes: []
    inspected: []
    logs: [kube-scheduler on controller-0]
    scheduling: null
  errors: ''
'scheduler without lease: status -o json':
  code: 4
  output:
    name: lab
    state: degraded
    cause: 'controller-0: kube-scheduler runs, but nobody has renewed its lease for <n> s'
    units:
    - {host: controller-0, address: 10.240.0.10, unit: etcdlite, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: apiserver, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: controllers, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: scheduler, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: cloudcontroller, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: addonmanager, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: kubelet, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: kubeproxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: balancer, address: 10.240.0.30, unit: haproxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: router, address: 10.240.0.1, unit: gateway, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    members:
    - {member: controller-0, id: <str>, role: leader, term: <int>, revision: <int>, size: <n> KiB}
    apiservers:
    - {apiserver: controller-0, url: 'https://10.240.0.10:6443', state: ready}
    nodes:
    - {node: worker-0, state: Ready, podCIDR: 10.200.0.0/24}
    pods:
    - {namespace: kube-system, phase: Running, count: 2}
    leftOut:
    - {leftOut: storage class, by: 'addons.storage: false', state: 'not replaced, so claims without a class get no volume'}
    - {leftOut: metrics server, by: 'addons.metrics: false', state: 'not replaced, so `kubectl top` and autoscalers have no data'}
    - {leftOut: web page, by: 'addons.webui: false', state: 'not replaced, so there is no web page'}
    - {leftOut: Ingress controller, by: 'addons.ingress: false', state: 'not replaced, so Ingresses are not served'}
    troubles:
    - {name: health, ok: false, detail: 'controller-0: kube-scheduler runs, but nobody has renewed its lease for <n> s', remedy: hardway logs controller-0 scheduler, fatal: true}
  errors: ''
'scheduler crashes: status -o json':
  code: 4
  output:
    name: lab
    state: degraded
    cause: 'controller-0: scheduler has exited <n> times in a row (exit code 1): <time> ERROR scheduler.componentbase.tasks [Errno 2] No such file or directory: ''/etc/kubernetes/scheduler.kubeconfig'''
    units:
    - {host: controller-0, address: 10.240.0.10, unit: etcdlite, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: apiserver, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: controllers, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: scheduler, state: waiting, uptime: null, restarts: <int>, lastExit: exit code 1}
    - {host: controller-0, address: 10.240.0.10, unit: cloudcontroller, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: addonmanager, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: kubelet, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: kubeproxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: balancer, address: 10.240.0.30, unit: haproxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: router, address: 10.240.0.1, unit: gateway, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    members:
    - {member: controller-0, id: <str>, role: leader, term: <int>, revision: <int>, size: <n> KiB}
    apiservers:
    - {apiserver: controller-0, url: 'https://10.240.0.10:6443', state: ready}
    nodes:
    - {node: worker-0, state: Ready, podCIDR: 10.200.0.0/24}
    pods:
    - {namespace: kube-system, phase: Running, count: 2}
    leftOut:
    - {leftOut: storage class, by: 'addons.storage: false', state: 'not replaced, so claims without a class get no volume'}
    - {leftOut: metrics server, by: 'addons.metrics: false', state: 'not replaced, so `kubectl top` and autoscalers have no data'}
    - {leftOut: web page, by: 'addons.webui: false', state: 'not replaced, so there is no web page'}
    - {leftOut: Ingress controller, by: 'addons.ingress: false', state: 'not replaced, so Ingresses are not served'}
    troubles:
    - {name: units, ok: false, detail: 'controller-0: scheduler has exited <n> times in a row (exit code 1): <time> ERROR scheduler.componentbase.tasks [Errno 2] No such file or directory: ''/etc/kubernetes/scheduler.kubeconfig''', remedy: hardway logs controller-0 scheduler, fatal: true}
  errors: ''
'proxy paused: status -o json':
  code: 4
  output:
    name: lab
    state: degraded
    cause: 'worker-0: kube-proxy is paused by a signal'
    units:
    - {host: controller-0, address: 10.240.0.10, unit: etcdlite, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: apiserver, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: controllers, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: scheduler, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: cloudcontroller, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: addonmanager, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: kubelet, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: kubeproxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: balancer, address: 10.240.0.30, unit: haproxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: router, address: 10.240.0.1, unit: gateway, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    members:
    - {member: controller-0, id: <str>, role: leader, term: <int>, revision: <int>, size: <n> KiB}
    apiservers:
    - {apiserver: controller-0, url: 'https://10.240.0.10:6443', state: ready}
    nodes:
    - {node: worker-0, state: Ready, podCIDR: 10.200.0.0/24}
    pods:
    - {namespace: kube-system, phase: Running, count: 2}
    leftOut:
    - {leftOut: storage class, by: 'addons.storage: false', state: 'not replaced, so claims without a class get no volume'}
    - {leftOut: metrics server, by: 'addons.metrics: false', state: 'not replaced, so `kubectl top` and autoscalers have no data'}
    - {leftOut: web page, by: 'addons.webui: false', state: 'not replaced, so there is no web page'}
    - {leftOut: Ingress controller, by: 'addons.ingress: false', state: 'not replaced, so Ingresses are not served'}
    troubles:
    - {name: units, ok: false, detail: 'worker-0: kube-proxy is paused by a signal', remedy: 'Run `hardway chaos undo`, or `hardway exec worker-0 -- kill -CONT <n>`.', fatal: true}
    - {name: health, ok: false, detail: 'kubeproxy on worker-0: /livez does not respond within <n> s', remedy: hardway logs worker-0 kubeproxy, fatal: true}
  errors: ''
'proxy paused: why node/worker-0 -o json':
  code: 0
  output:
    object: {apiVersion: v1, kind: Node, namespace: '', name: worker-0}
    state: unhealthy
    cause:
      object: {apiVersion: v1, kind: Node, namespace: '', name: worker-0}
      title: On worker-0, kube-proxy is paused by a signal
      words: ''
      advice: Run `hardway chaos undo`, or `hardway exec worker-0 -- kill -CONT <n>`.
      daemon: kube-proxy
      source: ''
      field: ''
      log: null
    chain:
    - object: {apiVersion: v1, kind: Node, namespace: '', name: worker-0}
      title: On worker-0, kube-proxy is paused by a signal
      words: ''
      advice: Run `hardway chaos undo`, or `hardway exec worker-0 -- kill -CONT <n>`.
      daemon: kube-proxy
      source: ''
      field: ''
      log: null
    notes: []
    inspected: [controller-0, worker-0, balancer, router]
    logs: []
    scheduling: null
  errors: ''
'worker down: why node/worker-0 -o json':
  code: 0
  output:
    object: {apiVersion: v1, kind: Node, namespace: '', name: worker-0}
    state: unhealthy
    cause:
      object: {apiVersion: v1, kind: Node, namespace: '', name: worker-0}
      title: On worker-0, the host is down (host worker-0 is not up)
      words: ''
      advice: '`hardway chaos undo` ends a fault, and `hardway up` starts the hosts that are down.'
      daemon: the kernel
      source: ''
      field: ''
      log: null
    chain:
    - object: {apiVersion: v1, kind: Node, namespace: '', name: worker-0}
      title: Its kubelet is not running, or cannot use the API
      words: It renewed its lease last <n> s ago.
      advice: On worker-0, see `systemctl status kubelet` and `journalctl -u kubelet`. If the host does not respond, see `hardway status`.
      daemon: kube-controller-manager
      source: controllers/nodelifecycle/health.py
      field: ''
      log: null
    - object: {apiVersion: v1, kind: Node, namespace: '', name: worker-0}
      title: On worker-0, the host is down (host worker-0 is not up)
      words: ''
      advice: '`hardway chaos undo` ends a fault, and `hardway up` starts the hosts that are down.'
      daemon: the kernel
      source: ''
      field: ''
      log: null
    notes: []
    inspected: [controller-0, balancer, router]
    logs: [kubelet on worker-0]
    scheduling: null
  errors: ''
'etcd stopped: why node/worker-0 -o json': {code: 1, output: '', errors: 'hardway: the API does not respond (The read operation timed out). Cause: controller-0: etcd does not run (its state is stopped).

    Run `hardway start controller-0 etcdlite`.

    etcd has no quorum: it needs 1 of 1 members, and there is no response from controller-0. So the API can neither read nor write; running pods go on.

    Run `hardway start controller-0 etcdlite`. If their data is lost, see `hardway restore --help`.'}
'etcd stopped: status -o json':
  code: 4
  output:
    name: lab
    state: degraded
    cause: 'worker-0: the host is down (host worker-0 is not up)'
    units:
    - {host: controller-0, address: 10.240.0.10, unit: etcdlite, state: stopped, uptime: null, restarts: <int>, lastExit: exit code 0}
    - {host: controller-0, address: 10.240.0.10, unit: apiserver, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: controllers, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: scheduler, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: cloudcontroller, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: controller-0, address: 10.240.0.10, unit: addonmanager, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: worker-0, address: 10.240.0.20, unit: null, state: down, uptime: null, restarts: null, lastExit: host worker-0 is not up}
    - {host: balancer, address: 10.240.0.30, unit: haproxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: router, address: 10.240.0.1, unit: gateway, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    members:
    - {member: controller-0, id: null, role: null, term: null, revision: null, size: '[Errno 111] Connection refused'}
    apiservers:
    - {apiserver: controller-0, url: 'https://10.240.0.10:6443', state: The read operation timed out}
    troubles:
    - {name: host, ok: false, detail: 'worker-0: the host is down (host worker-0 is not up)', remedy: '`hardway chaos undo` ends a fault, and `hardway up` starts the hosts that are down.', fatal: true}
    - {name: units, ok: false, detail: 'controller-0: etcd does not run (its state is stopped)', remedy: Run `hardway start controller-0 etcdlite`., fatal: true}
    - {name: etcd, ok: false, detail: 'etcd has no quorum: it needs 1 of 1 members, and there is no response from controller-0. So the API can neither read nor write; running pods go on', remedy: 'Run `hardway start controller-0 etcdlite`. If their data is lost, see `hardway restore --help`.', fatal: true}
  errors: ''
'down: status -o json':
  code: 3
  output:
    name: lab
    state: down
    cause: null
    units:
    - {host: controller-0, address: 10.240.0.10, unit: null, state: down, uptime: null, restarts: null, lastExit: host controller-0 is not up}
    - {host: worker-0, address: 10.240.0.20, unit: null, state: down, uptime: null, restarts: null, lastExit: host worker-0 is not up}
    - {host: balancer, address: 10.240.0.30, unit: null, state: down, uptime: null, restarts: null, lastExit: host balancer is not up}
    - {host: router, address: 10.240.0.1, unit: null, state: down, uptime: null, restarts: null, lastExit: host router is not up}
    troubles: []
  errors: ''
'down: why node/worker-0 -o json': {code: 1, output: '', errors: 'hardway: the API does not respond (Connection refused). Cause: the cluster is down.

    `hardway up` starts it.'}
