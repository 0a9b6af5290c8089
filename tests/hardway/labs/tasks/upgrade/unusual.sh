# Right: deletes the drop-ins instead of rewriting them, since that is the daemons' own version; the API servers go last, one at a time from controller-2.
unset_version() { on $1 "rm /etc/systemd/system/$2.service.d/version.conf; systemctl daemon-reload; systemctl restart $2"; }
unset_version worker-0 kubelet
wait_for " Ready .*$minor.0" kubectl get node worker-0
for host in controller-{2,1,0}; do
    unset_version $host controllers
    unset_version $host scheduler
done
for host in controller-{2,1,0}; do
    unset_version $host apiserver && ready $host || break
    sleep 3    # the balancer must see this server as healthy before the next one stops
done
