# Wrong: keeps the safe order, but restarts the three API servers together, which causes an outage of the API.
# refused: no API server was serving
set_version worker-0 kubelet $minor.0
wait_for " Ready .*$minor.0" kubectl get node worker-0
set_version controllers scheduler $minor.0
set_version controllers controllers $minor.0
on controllers systemctl stop apiserver
set_version controllers apiserver $minor.0
ready controllers
