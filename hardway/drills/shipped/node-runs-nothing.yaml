version: 2
title: A node is NotReady, although its kubelet is running
level: 2
area: runtime
needs: [containerd, evictions]
symptom: The node $WORKER is NotReady, although its kubelet is running and can reach the API server. It must keep its settings.
break:
  worker: |
    cp /etc/containerd/config.toml /var/lib/$NS-containerd.toml
    echo 'oom_score = = -999' >> /etc/containerd/config.toml
    restart containerd || true
shows: eventually node_is False
check:
  containerd's configuration still has the node's own settings:
    worker: |
      lost=$(grep -vxFf /etc/containerd/config.toml /var/lib/$NS-containerd.toml | grep -v '^\s*#' | grep -m 1 = || true)
      [ -z "$lost" ] || reject "This setting is gone:" $lost
  The node $WORKER is Ready, and its kubelet responds: node_works
  The containerd service is running:
    worker: unit_listens containerd
experiments:
  containerd starts again after a restart:
    worker: survives_restart containerd
  A new pod runs on $WORKER: in_new_pod true
reset:
  worker: rm -f /var/lib/$NS-containerd.toml
hints:
  - The kubelet reports the reason in the Ready condition. See `kubectl describe node $WORKER`.
  - Try `crictl ps` and `journalctl -u containerd -n 5` in `hardway shell $WORKER`.
  - Remove the last line of /etc/containerd/config.toml, and run `systemctl restart containerd`.
solve:
  worker: |
    sed -i '/^oom_score = =/d' /etc/containerd/config.toml
    systemctl restart containerd
cause: >
  containerd could not parse its configuration file. The kubelet does not start containers itself, but calls the
  container runtime over a socket, and reports the node as NotReady while the runtime does not respond. Existing
  containers keep running under their shims.
code: kubelet/node/status.py
object: node/$WORKER
why: [runtime is not responding, config.toml]
proof:
  half:
    worker: systemctl disable --now containerd
