one_at_a_time $minor.2
set_version controllers controllers $minor.2
set_version controllers scheduler $minor.2
set_version worker-0 kubelet $minor.2
wait_for " Ready .*$minor.2" kubectl get node worker-0
# The scheduler that was restarted last must have logged its version before the rollback begins.
retry on controller-2 curl -ksS https://127.0.0.1:10259/healthz
