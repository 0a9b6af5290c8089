'not begun: status -o json':
  code: 4
  output:
    name: lab00
    state: degraded
    cause: 'solo: kubelet does not run (its state is not started)'
    units:
    - {host: solo, address: 10.240.0.20, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kubelet, state: not started, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: etcd, state: not started, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-apiserver, state: not started, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-controller-manager, state: not started, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-scheduler, state: not started, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-proxy, state: not started, uptime: null, restarts: null, lastExit: null}
    troubles:
    - {name: units, ok: false, detail: 'solo: kubelet does not run (its state is not started)', remedy: '`hardway lab check 00` names the next step.', fatal: true}
    - {name: units, ok: false, detail: 'solo: etcd does not run (its state is not started)', remedy: '`hardway lab check 00` names the next step.', fatal: true}
    - {name: units, ok: false, detail: 'solo: kube-apiserver does not run (its state is not started)', remedy: '`hardway lab check 00` names the next step.', fatal: true}
    - {name: units, ok: false, detail: 'solo: kube-controller-manager does not run (its state is not started)', remedy: '`hardway lab check 00` names the next step.', fatal: true}
    - {name: units, ok: false, detail: 'solo: kube-scheduler does not run (its state is not started)', remedy: '`hardway lab check 00` names the next step.', fatal: true}
    - {name: units, ok: false, detail: 'solo: kube-proxy does not run (its state is not started)', remedy: '`hardway lab check 00` names the next step.', fatal: true}
    - {name: API, ok: false, detail: 'there is no kubeconfig yet, as in the first labs or chapters', remedy: '', fatal: true}
  errors: ''
'not begun: why node/solo -o json': {code: 1, output: '', errors: 'hardway: solo has no /etc/kubernetes/admin.kubeconfig yet, so there is no API to ask. `hardway lab check 00` names the next step.'}
'not begun: lab check 00': {code: 1, output: 'Lab 00 is not complete. Next step "1. The kubelet keeps a program running": kubelet has never been started

    The step is at <path>/docs/labs/00-one-hour.md:<n>', errors: ''}
'healthy: status -o json':
  code: 0
  output:
    name: lab00
    state: healthy
    cause: null
    units:
    - {host: solo, address: 10.240.0.20, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kubelet, state: running, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: etcd, state: running, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-apiserver, state: running, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-controller-manager, state: running, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-scheduler, state: running, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-proxy, state: running, uptime: null, restarts: null, lastExit: null}
    nodes:
    - {node: solo, state: Ready, podCIDR: null}
    pods:
    - {namespace: default, phase: Running, count: 4}
    leftOut:
    - {leftOut: load balancers, by: 'network.loadBalancers: none', state: 'not replaced, so Services of type LoadBalancer get no address'}
    troubles: []
  errors: ''
'healthy: why node/solo -o json':
  code: 0
  output:
    object: {apiVersion: v1, kind: Node, namespace: '', name: solo}
    state: healthy
    cause: null
    chain: []
    notes: []
    inspected: [solo]
    logs: []
    scheduling: null
  errors: ''
'healthy: lab check 00': {code: 1, output: 'Lab 00 is not complete. Next step "7. Break it": you have not scaled the Deployment web

    The step is at <path>/docs/labs/00-one-hour.md:<n>', errors: ''}
'scheduler stopped, proxy paused: status -o json':
  code: 4
  output:
    name: lab00
    state: degraded
    cause: 'solo: kube-scheduler does not run (its state is stopped)'
    units:
    - {host: solo, address: 10.240.0.20, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kubelet, state: running, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: etcd, state: running, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-apiserver, state: running, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-controller-manager, state: running, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-scheduler, state: stopped, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-proxy, state: paused, uptime: null, restarts: null, lastExit: null}
    nodes:
    - {node: solo, state: Ready, podCIDR: null}
    pods:
    - {namespace: default, phase: Running, count: 4}
    leftOut:
    - {leftOut: load balancers, by: 'network.loadBalancers: none', state: 'not replaced, so Services of type LoadBalancer get no address'}
    troubles:
    - {name: units, ok: false, detail: 'solo: kube-scheduler does not run (its state is stopped)', remedy: '`hardway lab check 00` names the next step.', fatal: true}
    - {name: units, ok: false, detail: 'solo: kube-proxy does not run (its state is paused)', remedy: '`hardway lab check 00` names the next step.', fatal: true}
  errors: ''
'scheduler stopped, proxy paused: why node/solo -o json':
  code: 0
  output:
    object: {apiVersion: v1, kind: Node, namespace: '', name: solo}
    state: unhealthy
    cause:
      object: {apiVersion: v1, kind: Node, namespace: '', name: solo}
      title: On solo, kube-scheduler does not run (its state is stopped)
      words: ''
      advice: '`hardway lab check 00` names the next step.'
      daemon: kube-scheduler
      source: ''
      field: ''
      log: null
    chain:
    - object: {apiVersion: v1, kind: Node, namespace: '', name: solo}
      title: On solo, kube-scheduler does not run (its state is stopped)
      words: ''
      advice: '`hardway lab check 00` names the next step.'
      daemon: kube-scheduler
      source: ''
      field: ''
      log: null
    notes: []
    inspected: [solo]
    logs: []
    scheduling: null
  errors: ''
'scheduler stopped, proxy paused: lab check 00': {code: 1, output: "Lab 00 is not complete. Step \"5. The scheduler chooses a node\": kube-scheduler does not run. Its log says: <time> INFO scheduler.componentbase.tasks shutting down signal=SIGTERM. On solo, type:\n    kube-scheduler --kubeconfig=/etc/kubernetes/admin.kubeconfig --leader-elect=false >> /var/log/kube-scheduler.log 2>&1 &\nThe step is at <path>/docs/labs/00-one-hour.md:<n>", errors: ''}
'etcd stopped: status -o json':
  code: 4
  output:
    name: lab00
    state: degraded
    cause: 'solo: etcd does not run (its state is stopped)'
    units:
    - {host: solo, address: 10.240.0.20, unit: containerd, state: running, uptime: <str>, restarts: <int>, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kubelet, state: running, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: etcd, state: stopped, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-apiserver, state: running, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-controller-manager, state: running, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-scheduler, state: stopped, uptime: null, restarts: null, lastExit: null}
    - {host: solo, address: 10.240.0.20, unit: kube-proxy, state: running, uptime: null, restarts: null, lastExit: null}
    troubles:
    - {name: units, ok: false, detail: 'solo: etcd does not run (its state is stopped)', remedy: '`hardway lab check 00` names the next step.', fatal: true}
    - {name: units, ok: false, detail: 'solo: kube-scheduler does not run (its state is stopped)', remedy: '`hardway lab check 00` names the next step.', fatal: true}
  errors: ''
'down: status -o json':
  code: 3
  output:
    name: lab00
    state: down
    cause: null
    units:
    - {host: solo, address: 10.240.0.20, unit: null, state: down, uptime: null, restarts: null, lastExit: host solo is not up}
    troubles: []
  errors: ''
