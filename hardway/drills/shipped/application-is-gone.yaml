title: An application is gone, and there is a snapshot of etcd
level: 3
area: store
needs: [kubeadm, 1-controller, etcdctl]
asks: Its repair and its reset set all of etcd back to the start of the drill. All that you create or change after that is lost.
symptom: >
  Someone has deleted the Deployment `web` and its Service in the namespace $NS, and nobody has their manifests. The
  snapshot /opt/$NS-snapshot.db on $CONTROLLER is from just before.
break:
  - web; kubectl annotate namespace $NS "web=$(kubectl get deployment web -o 'jsonpath={.metadata.uid}')"
  - controller: |
      cd /etc/kubernetes/pki/etcd
      etcdctl --endpoints https://127.0.0.1:2379 --cacert ca.crt --cert server.crt --key server.key snapshot save /opt/$NS-snapshot.db
      cp /opt/$NS-snapshot.db /var/lib/$NS-for-reset.db
  - kubectl delete deployment,service web
check:
  The same Deployment web is back: |
    uid=$(kubectl get deployment web -o 'jsonpath={.metadata.uid}')
    prints "$uid" kubectl get namespace $NS -o 'jsonpath={.metadata.annotations.web}'
  It is ready, and serves its page: serves
  The API stores changes: writes
hints:
  - A restore makes a new data folder for etcd. Read `etcdutl snapshot restore --help` in `hardway shell $CONTROLLER`.
  - Move the four files out of /etc/kubernetes/manifests, and wait until `crictl ps` shows none of them. Kubelets remember newer revisions, so restore with --bump-revision and --mark-compacted.
  - Restore with `--data-dir /var/lib/etcd-$NS`. Make that folder the `hostPath` of the volume etcd-data in etcd.yaml, and move the files back.
solve:
  controller: |
    cd /etc/kubernetes
    mkdir stopped && mv manifests/*.yaml stopped
    while crictl ps | grep -qE 'etcd|kube-(apiserver|controller|scheduler)'; do sleep 2; done
    etcdutl snapshot restore /opt/$NS-snapshot.db --data-dir /var/lib/etcd-$NS --bump-revision 1000000 --mark-compacted
    sed -i 's|path: /var/lib/etcd.*|path: /var/lib/etcd-$NS|' stopped/etcd.yaml
    mv stopped/*.yaml manifests && rmdir stopped
cause: >
  The API cannot undo a deletion, so the objects had to come from a snapshot of etcd. The control plane must stop for a
  restore, or its daemons would go on with the newer objects in their memory.
code: etcdlite/etcdutl/app.py
# The manifest names the old folder again. That may be gone, or have lower revisions than the kubelets have seen.
reset:
  controller: |
    [ -e /var/lib/$NS-for-reset.db ] || exit 0
    cd /etc/kubernetes
    data=$(kubectl -n kube-system label --local -f manifests/etcd.yaml a=b -o 'jsonpath={.spec.volumes[?(@.name=="etcd-data")].hostPath.path}')
    mkdir -p $NS-stopped && mv manifests/*.yaml $NS-stopped
    eventually fails prints 'etcd|kube-(apiserver|controller|scheduler)' crictl ps
    for folder in "$data" /var/lib/etcd-$NS; do
      [ ! -e "$folder" ] || mv "$folder" "$folder-before-$(date +%s)"
    done
    etcdutl snapshot restore /var/lib/$NS-for-reset.db --data-dir "$data" --bump-revision 2000000000 --mark-compacted \
      --name $HOST --initial-cluster $HOST=https://$ADDRESS:2380 --initial-advertise-peer-urls https://$ADDRESS:2380
    mv $NS-stopped/*.yaml manifests && rmdir $NS-stopped
    rm -f /opt/$NS-snapshot.db /var/lib/$NS-for-reset.db
proof:
  half: web
