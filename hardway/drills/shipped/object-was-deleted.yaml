title: An important object is gone, and there is a backup
level: 3
area: store
needs: [units, etcdlite, etcdctl]
asks: Its repair sets all of etcd back to the start of the drill. All that you create or change after that is lost.
symptom: >
  Someone has deleted the Secret `licence` in the namespace $NS, and nobody knows its content. The snapshot
  /var/lib/$NS-backup.db on $CONTROLLER is from just before.
break:
  - kubectl create secret generic licence --from-literal=key=$(head -c 12 /dev/urandom | base64)
  - kubectl annotate namespace $NS "checksum=$(kubectl get secret licence -o 'jsonpath={.data.key}' | sha256sum | cut -c 1-16)"
  - controller: etcdctl get /registry/namespaces/$NS --keys-only; etcdctl snapshot save /var/lib/$NS-backup.db
  - kubectl delete secret licence
check:
  The Secret licence is back, with its old content: |
    key=$(kubectl get secret licence -o 'jsonpath={.data.key}')
    prints "$(printf %s "$key" | sha256sum | cut -c 1-16)" kubectl get namespace $NS -o 'jsonpath={.metadata.annotations.checksum}'
  The API stores changes: writes
  Each controller has a voting member of the same etcd:
    controllers: is_member
hints:
  - A restore makes a new etcd with the old content. Stop kube-apiserver and then etcd on all controllers, and move /var/lib/etcd away.
  - On a host, `hardway etcd snapshot restore --help` shows the tool. Clients remember newer revisions, so you need --bump-revision and --mark-compacted.
  - Restore on $CONTROLLER, with only itself in --initial-cluster and with the --initial-cluster-token of its unit, and start it. Add the others one by one with `etcdctl member add`, and start each with --initial-cluster-state=existing. Start the API servers last.
solve:
  - controllers: systemctl stop kube-apiserver
  - controllers: |
      systemctl stop etcd
      mv /var/lib/etcd /var/lib/$NS-etcd-old
  - controller: |
      python -m deploy.etcdtools etcd snapshot restore /var/lib/$NS-backup.db --data-dir /var/lib/etcd --name $HOST \
        --initial-cluster $HOST=https://$ADDRESS:2380 --bump-revision 1000000 --mark-compacted \
        $(grep -o -- '--initial-cluster-token=[^ ]*' /etc/systemd/system/etcdlite.service)
      systemctl start etcd
  - other-controllers: |
      until etcdctl --endpoints=https://$CONTROLLER_ADDRESS:2379 member add $HOST --peer-urls=https://$ADDRESS:2380 2> /dev/null; do sleep 2; done
      sed -i 's/--initial-cluster-state=new/--initial-cluster-state=existing/' /etc/systemd/system/etcdlite.service
      systemctl daemon-reload
      systemctl start etcd
      until etcdctl endpoint health 2> /dev/null; do sleep 1; done
  - controllers: systemctl start kube-apiserver
cause: >
  The API has no way to undo a deletion, so the object had to come from a snapshot of etcd. A restore sets all
  objects back. Its revisions must begin above the old ones, or clients would trust what they have in their caches.
code: deploy/etcdtools/files.py
reset:
  # A reset that runs again finds no namespace and no backup. It must leave the data alone.
  # The other members may still run. A new token gives the restored one a cluster ID that is not theirs.
  - controller: |
      if [ -e /var/lib/$NS-backup.db ] &&
        ! within 15 prints ^/registry etcdctl get /registry/namespaces/$NS --keys-only --consistency=s > /dev/null; then
        systemctl stop etcd
        [ ! -e /var/lib/etcd ] || mv /var/lib/etcd /var/lib/etcd-before-$(date +%s)
        python -m deploy.etcdtools etcd snapshot restore /var/lib/$NS-backup.db --data-dir /var/lib/etcd --name $HOST \
          --initial-cluster $HOST=https://$ADDRESS:2380 --bump-revision 2000000 --mark-compacted \
          --initial-cluster-token=reset-$(date +%s)
        systemctl start etcd
      fi
      lead_store
  - other-controllers: join_store
  - controllers: rm -rf /var/lib/$NS-backup.db /var/lib/$NS-etcd-old
proof:
  half:
    - controllers: systemctl stop kube-apiserver
    - controller: systemctl stop etcd; mv /var/lib/etcd /var/lib/$NS-etcd-old
