'before lab 06: lab check 06': {code: 1, output: 'Lab 06 is not begun. Next step "Write the service": controller-0: /etc/systemd/system/etcdlite.service is absent

    The step is at <path>/docs/labs/06-etcd.md:<n>', errors: ''}
'before lab 07: lab check 06': {code: 0, output: 'Lab 06, etcd: everything is as it must be.', errors: ''}
'before lab 07: lab check 07': {code: 1, output: 'Lab 07 is not begun. Next step "An API server": controller-0: /etc/systemd/system/apiserver.service is absent

    The step is at <path>/docs/labs/07-control-plane.md:<n>', errors: ''}
'etcd stopped: lab check 06': {code: 1, output: 'Lab 06 is not complete. Step "Lose the leader": controller-1: etcdlite is stopped. Type `on controller-1 ''systemctl daemon-reload; systemctl restart etcdlite''`

    The step is at <path>/docs/labs/06-etcd.md:<n>', errors: ''}
'etcd crashes: lab check 06': {code: 1, output: 'Lab 06 is not complete. Step "Write the service": controller-1: etcdlite has exited (exit code 2). Its log says: etcdlite: flag provided but not defined: -datadir. Remove the cause, then type `on controller-1 ''systemctl daemon-reload; systemctl restart etcdlite''`

    Hint: controller-1: /etc/systemd/system/etcdlite.service has ''--datadir=/var/lib/etcd'' where the lab has ''--data-dir=/var/lib/etcd''. Paste its block again, then restart the daemon

    The step is at <path>/docs/labs/06-etcd.md:<n>', errors: ''}
