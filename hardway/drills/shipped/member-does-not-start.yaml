version: 2
title: An etcd member does not come back
level: 3
area: store
needs: [units, 3-controllers, etcdlite, etcdctl]
symptom: >
  The disk of $LAST_CONTROLLER was replaced. The cluster works, but the etcd member on that host does not start. If one
  more member failed, etcd would lose its quorum.
break:
  last-controller: |
    # If its peers do not respond within a second, an empty member assumes that the cluster is new, and starts.
    lose_disk() {
        systemctl stop etcd && rm -rf /var/lib/etcd/member && systemctl start etcd &&
            within 20 prints 'already been bootstrapped' journalctl -u etcd -n 3
    }
    eventually lose_disk
shows:
  - last-controller: eventually prints 'already been bootstrapped' journalctl -u etcd -n 3
  - eventually writes
check:
  Every controller runs its own voting member of the same etcd cluster:
    controllers: is_member
  No member is configured to start with --force-new-cluster:
    controllers: keeps_members
hints:
  - The member logs why it exits. Run `journalctl -u etcd -n 5` in `hardway shell $LAST_CONTROLLER`.
  - The other members still count the old member as a voter. On $CONTROLLER, use `etcdctl member list`, `member remove` and `member add`.
  - After `etcdctl member add $LAST_CONTROLLER --peer-urls=https://$LAST_CONTROLLER_ADDRESS:2380`, start the member with an empty /var/lib/etcd and with --initial-cluster-state=existing.
solve:
  - last-controller: systemctl stop etcd
  - controller: |
      old=$(etcdctl member list | grep https://$LAST_CONTROLLER_ADDRESS:2380 | cut -d , -f 1)
      [ -z "$old" ] || etcdctl member remove $old
      until etcdctl member add $LAST_CONTROLLER --peer-urls=https://$LAST_CONTROLLER_ADDRESS:2380; do sleep 2; done
  - last-controller: |
      rm -rf /var/lib/etcd/member
      sed -i 's/--initial-cluster-state=new/--initial-cluster-state=existing/' /etc/systemd/system/etcdlite.service
      systemctl daemon-reload
      systemctl start etcd
cause: >
  The member had lost its Raft log and the record of its votes along with its disk. If it returned under its old
  identity, it could vote twice in one term, or be counted towards the quorum for writes that it no longer has. So it
  must be removed, and then join as a new member.
code: etcdlite/consensus/bootstrap.py
reset:
  - controller: lead_store
  - other-controllers: join_store
proof:
  half:
    controller: eventually etcdctl member remove $(etcdctl member list | grep $LAST_CONTROLLER_ADDRESS:2380 | cut -d , -f 1)
