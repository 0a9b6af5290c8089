# Wrong: rolls back in the order of the upgrade, so the controller managers, schedulers and kubelet are newer than the API servers for a while.
# refused: was newer than an API server
measure one_at_a_time $minor.0
for host in controller-{0,1,2}; do
    set_version $host controllers $minor.0
    set_version $host scheduler $minor.0
done
set_version worker-0 kubelet $minor.0
wait_for " Ready .*$minor.0" kubectl get node worker-0
