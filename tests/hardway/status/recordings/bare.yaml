'not begun: bare check': {code: 1, output: 'chapter  2  not complete  programs on the jumpbox


    next step on jumpbox: /root/kubernetes-the-hard-way/downloads/client/etcdctl is missing', errors: ''}
'not begun: status -o json':
  code: 4
  output:
    name: bare-recorded
    state: degraded
    cause: there is no kubeconfig yet, as in the first labs or chapters
    units:
    - {host: server, address: 10.240.0.10, unit: null, state: not installed, uptime: null, restarts: null, lastExit: null}
    - {host: node-0, address: 10.240.0.20, unit: null, state: not installed, uptime: null, restarts: null, lastExit: null}
    - {host: node-1, address: 10.240.0.21, unit: null, state: not installed, uptime: null, restarts: null, lastExit: null}
    troubles:
    - {name: API, ok: false, detail: 'there is no kubeconfig yet, as in the first labs or chapters', remedy: '', fatal: true}
  errors: ''
'healthy: bare check': {code: 1, output: 'chapter  2  complete      programs on the jumpbox

    chapter  3  complete      names of the machines

    chapter  4  complete      certificates

    chapter  5  complete      kubeconfigs

    chapter  6  complete      encryption key

    chapter  7  complete      etcd

    chapter  8  complete      control plane

    chapter  9  complete      workers

    chapter 10  complete      kubectl on the jumpbox

    chapter 11  complete      routes to pods

    chapter 12  not complete  smoke test


    next step on jumpbox: there is no Secret kubernetes-the-hard-way', errors: ''}
'healthy: status -o json':
  code: 0
  output:
    name: bare-recorded
    state: healthy
    cause: null
    units:
    - {host: server, address: 10.240.0.10, unit: etcd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: server, address: 10.240.0.10, unit: kube-apiserver, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: server, address: 10.240.0.10, unit: kube-controller-manager, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: server, address: 10.240.0.10, unit: kube-scheduler, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-0, address: 10.240.0.20, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-0, address: 10.240.0.20, unit: kubelet, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-0, address: 10.240.0.20, unit: kube-proxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-1, address: 10.240.0.21, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-1, address: 10.240.0.21, unit: kubelet, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-1, address: 10.240.0.21, unit: kube-proxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    members:
    - {member: server, id: <str>, role: leader, term: <int>, revision: <int>, size: <n> KiB}
    apiservers:
    - {apiserver: server, url: 'https://10.240.0.10:6443', state: ready}
    nodes:
    - {node: node-0, state: Ready, podCIDR: null}
    - {node: node-1, state: Ready, podCIDR: null}
    pods: []
    leftOut:
    - {leftOut: load balancers, by: hardway bare, state: 'not replaced, so Services of type LoadBalancer get no address'}
    - {leftOut: storage class, by: hardway bare, state: 'not replaced, so claims without a class get no volume'}
    - {leftOut: metrics server, by: hardway bare, state: 'not replaced, so `kubectl top` and autoscalers have no data'}
    - {leftOut: Ingress controller, by: hardway bare, state: 'not replaced, so Ingresses are not served'}
    troubles: []
  errors: ''
'healthy: why node/node-0 -o json':
  code: 0
  output:
    object: {apiVersion: v1, kind: Node, namespace: '', name: node-0}
    state: healthy
    cause: null
    chain: []
    notes: []
    inspected: [server, node-0, node-1]
    logs: []
    scheduling: null
  errors: ''
'proxy stopped: bare check': {code: 1, output: 'chapter  2  complete      programs on the jumpbox

    chapter  3  complete      names of the machines

    chapter  4  complete      certificates

    chapter  5  complete      kubeconfigs

    chapter  6  complete      encryption key

    chapter  7  complete      etcd

    chapter  8  complete      control plane

    chapter  9  not complete  workers


    next step on node-0: kube-proxy is not started', errors: ''}
'proxy stopped: status -o json':
  code: 4
  output:
    name: bare-recorded
    state: degraded
    cause: 'node-0: kube-proxy does not run (its state is dead)'
    units:
    - {host: server, address: 10.240.0.10, unit: etcd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: server, address: 10.240.0.10, unit: kube-apiserver, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: server, address: 10.240.0.10, unit: kube-controller-manager, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: server, address: 10.240.0.10, unit: kube-scheduler, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-0, address: 10.240.0.20, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-0, address: 10.240.0.20, unit: kubelet, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-0, address: 10.240.0.20, unit: kube-proxy, state: dead, uptime: null, restarts: <int>, lastExit: null}
    - {host: node-1, address: 10.240.0.21, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-1, address: 10.240.0.21, unit: kubelet, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-1, address: 10.240.0.21, unit: kube-proxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    members:
    - {member: server, id: <str>, role: leader, term: <int>, revision: <int>, size: <n> KiB}
    apiservers:
    - {apiserver: server, url: 'https://10.240.0.10:6443', state: ready}
    nodes:
    - {node: node-0, state: Ready, podCIDR: null}
    - {node: node-1, state: Ready, podCIDR: null}
    pods: []
    leftOut:
    - {leftOut: load balancers, by: hardway bare, state: 'not replaced, so Services of type LoadBalancer get no address'}
    - {leftOut: storage class, by: hardway bare, state: 'not replaced, so claims without a class get no volume'}
    - {leftOut: metrics server, by: hardway bare, state: 'not replaced, so `kubectl top` and autoscalers have no data'}
    - {leftOut: Ingress controller, by: hardway bare, state: 'not replaced, so Ingresses are not served'}
    troubles:
    - {name: units, ok: false, detail: 'node-0: kube-proxy does not run (its state is dead)', remedy: hardway logs node-0 kube-proxy, fatal: true}
  errors: ''
'proxy stopped: why node/node-0 -o json':
  code: 0
  output:
    object: {apiVersion: v1, kind: Node, namespace: '', name: node-0}
    state: unhealthy
    cause:
      object: {apiVersion: v1, kind: Node, namespace: '', name: node-0}
      title: On node-0, kube-proxy does not run (its state is dead)
      words: ''
      advice: hardway logs node-0 kube-proxy
      daemon: kube-proxy
      source: ''
      field: ''
      log: null
    chain:
    - object: {apiVersion: v1, kind: Node, namespace: '', name: node-0}
      title: On node-0, kube-proxy does not run (its state is dead)
      words: ''
      advice: hardway logs node-0 kube-proxy
      daemon: kube-proxy
      source: ''
      field: ''
      log: null
    notes: []
    inspected: [server, node-0, node-1]
    logs: []
    scheduling: null
  errors: ''
'etcd stopped: bare check': {code: 1, output: 'chapter  2  complete      programs on the jumpbox

    chapter  3  complete      names of the machines

    chapter  4  complete      certificates

    chapter  5  complete      kubeconfigs

    chapter  6  complete      encryption key

    chapter  7  not complete  etcd


    next step on server: etcd is not started', errors: ''}
'etcd stopped: status -o json':
  code: 4
  output:
    name: bare-recorded
    state: degraded
    cause: 'server: etcd does not run (its state is dead)'
    units:
    - {host: server, address: 10.240.0.10, unit: etcd, state: dead, uptime: null, restarts: <int>, lastExit: null}
    - {host: server, address: 10.240.0.10, unit: kube-apiserver, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: server, address: 10.240.0.10, unit: kube-controller-manager, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: server, address: 10.240.0.10, unit: kube-scheduler, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-0, address: 10.240.0.20, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-0, address: 10.240.0.20, unit: kubelet, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-0, address: 10.240.0.20, unit: kube-proxy, state: dead, uptime: null, restarts: <int>, lastExit: null}
    - {host: node-1, address: 10.240.0.21, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-1, address: 10.240.0.21, unit: kubelet, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: node-1, address: 10.240.0.21, unit: kube-proxy, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    members:
    - {member: server, id: null, role: null, term: null, revision: null, size: '[Errno 111] Connection refused'}
    apiservers:
    - {apiserver: server, url: 'https://10.240.0.10:6443', state: The read operation timed out}
    troubles:
    - {name: units, ok: false, detail: 'server: etcd does not run (its state is dead)', remedy: hardway logs server etcd, fatal: true}
    - {name: units, ok: false, detail: 'node-0: kube-proxy does not run (its state is dead)', remedy: hardway logs node-0 kube-proxy, fatal: true}
    - {name: etcd, ok: false, detail: 'etcd has no quorum: it needs 1 of 1 members, and there is no response from server. So the API can neither read nor write; running pods go on', remedy: 'Start etcd on server, or read its log there. If their data is lost, see `hardway restore --help`.', fatal: true}
  errors: ''
'down: bare check': {code: 1, output: '', errors: 'hardway: host jumpbox is not up'}
'down: status -o json':
  code: 3
  output:
    name: bare-recorded
    state: down
    cause: null
    units:
    - {host: server, address: 10.240.0.10, unit: null, state: down, uptime: null, restarts: null, lastExit: host server is not up}
    - {host: node-0, address: 10.240.0.20, unit: null, state: down, uptime: null, restarts: null, lastExit: host node-0 is not up}
    - {host: node-1, address: 10.240.0.21, unit: null, state: down, uptime: null, restarts: null, lastExit: host node-1 is not up}
    troubles: []
  errors: ''
