title: The API reads, but refuses every change
level: 3
area: store
needs: [units, etcdctl]
symptom: >
  `kubectl get` works, but `kubectl -n $NS create configmap trial` fails, like all other changes. A test program has used
  etcd directly, and its data is not needed.
break:
  - controller: |
      for number in 1 2 3 4 5 6 7 8 9 10 11 12; do
        head -c 750000 /dev/urandom | base64 | etcdctl put /$NS-load-test/$number
      done
  - controllers: |
      size() { etcdctl endpoint status -w json | sed -n 's/.*"dbSizeInUse":\([0-9]*\).*/\1/p'; }
      etcdctl get /$NS-load-test/12 --keys-only
      eventually prints '^[0-9]{8}' size
      sed -i "s/--data-dir=[^ ]*/& --quota-backend-bytes=$(($(size) - 3000000))/" /etc/systemd/system/etcdlite.service
      restart etcd
      eventually etcdctl get /$NS-load-test/12 --keys-only
shows: eventually prints 'space exceeded' writes
check:
  The API stores changes: writes
  Each etcd member has free space:
    controllers: |
      etcdctl put /$NS-load-test/trial room
      etcdctl del /$NS-load-test/trial
hints:
  - The error comes from etcd. In `hardway shell $CONTROLLER`, run `etcdctl alarm list` and `etcdctl endpoint status --cluster -w table`.
  - Look for keys outside /registry with `etcdctl get / --prefix --keys-only | grep -v ^/registry | grep .`. A deleted key still takes space, in the history and in the file.
  - The four steps are `etcdctl del --prefix /$NS-load-test/`, `etcdctl compaction REVISION`, `etcdctl defrag --cluster` and `etcdctl alarm disarm`. The revision is in `etcdctl endpoint status -w fields`.
solve:
  controller: |
    etcdctl del --prefix /$NS-load-test/
    etcdctl compaction --physical $(etcdctl endpoint status -w fields | sed -n 's/"Revision" : //p')
    etcdctl defrag --cluster --command-timeout=60s
    etcdctl alarm disarm
cause: >
  The database had outgrown --quota-backend-bytes, so etcd raised the alarm NOSPACE and took no more writes. A
  deletion only adds to the history. Compaction drops the history, and defragmentation gives the space back. The alarm
  stays until someone clears it.
code: etcdlite/server/statemachine.py
reset:
  controller: |
    eventually etcdctl del --prefix /$NS-load-test/
    eventually etcdctl alarm disarm
proof:
  half:
    controller: etcdctl del --prefix /$NS-load-test/; etcdctl alarm disarm
