# Wrong: frees the space on every member, but leaves the alarm active, so etcd still rejects all writes.
# refused: accepts (a )?write
# on controller
etcdctl del --prefix /$NS-load-test/
etcdctl compaction --physical $(etcdctl endpoint status -w fields | sed -n 's/"Revision" : //p')
etcdctl --command-timeout=60s defrag --cluster
