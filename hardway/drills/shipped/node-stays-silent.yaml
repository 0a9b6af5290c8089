title: A node is NotReady, and a restart does not help
level: 2
area: nodes
needs: [evictions]
symptom: The node $WORKER is NotReady since someone has tuned it. They have restarted its kubelet twice, in vain.
break:
  worker: |
    # The service file of the labs does not pass this variable on.
    systemctl cat kubelet | grep KUBELET_EXTRA_ARGS || sed -i 's/-m kubelet /&$KUBELET_EXTRA_ARGS /' /etc/systemd/system/kubelet.service
    mkdir -p /etc/systemd/system/kubelet.service.d
    cd /etc/systemd/system/kubelet.service.d
    echo KUBELET_EXTRA_ARGS=--max-pod=200 > tuning.env
    printf '[Service]\nEnvironmentFile=%s/tuning.env\n' "$PWD" > 20-tuning.conf
    restart kubelet
shows: eventually node_is Unknown
check:
  The node $WORKER is Ready, and responds: node_works
hints:
  - Open `hardway shell $WORKER`. Does the kubelet run, and what are its last words in `journalctl -u kubelet -n 5`?
  - The flag is not in the unit's own file. `systemctl cat kubelet` shows all files of the unit.
  - The flag is called --max-pods. Correct it in /etc/systemd/system/kubelet.service.d/tuning.env, and run `systemctl restart kubelet`.
solve:
  worker: |
    rm -f /etc/systemd/system/kubelet.service.d/20-tuning.conf
    systemctl daemon-reload
    systemctl restart kubelet
cause: >
  A drop-in gave the kubelet a flag that does not exist, so it exited at each start. Drop-ins add to a unit's file, and
  are easy to overlook. systemd reads an EnvironmentFile at each start, but a changed or removed drop-in only at a
  daemon-reload.
code: deploy/systemd/services.py
object: node/$WORKER
why: [kubelet is not running, --max-pod]
proof:
  half:
    - worker: rm /etc/systemd/system/kubelet.service.d/20-tuning.conf
    - kubectl delete node $WORKER
