# Functions for the scripts of drills. docs/drills.md lists them.

# Without -n, it works in the drill's namespace.
kubectl() { command kubectl --namespace="$NS" "$@"; }

# `! COMMAND` would not end a script that runs with `sh -e`.
fails() { if "$@" > /dev/null 2>&1; then return 1; fi; }

# within SECONDS COMMAND: repeat a command until it succeeds.
within() {
    _end=$(($(date +%s) + $1)) _pause=0.5
    shift
    until _said=$("$@" 2>&1); do
        if [ "$(date +%s)" -ge "$_end" ]; then
            printf 'still fails: %s\n%s\n' "$*" "$_said"
            return 1
        fi
        sleep $_pause
        _pause=1.5
    done
}
eventually() { within 180 "$@"; }

# prints PATTERN COMMAND: the output or the errors of a command match an extended regular expression.
prints() {
    _pattern=$1
    shift
    "$@" 2>&1 | grep -Eq -- "$_pattern"
}

# _deployment NAME CONTAINER [SPEC]: SPEC is a strategic merge patch of the pod's spec.
_deployment() {
    _made="{apiVersion: apps/v1, kind: Deployment, metadata: {name: $1, labels: {app: $1}}, spec: {
        selector: {matchLabels: {app: $1}}, template: {metadata: {labels: {app: $1}}, spec: {
            terminationGracePeriodSeconds: 0, containers: [{name: $1, image: 'busybox:1.35', $2}]}}}}"
    _made=$(printf '# YAML, not JSON\n%s\n' "$_made")
    if [ "${3-}" ]; then
        _patch=$(printf 'spec:\n template:\n  spec:\n'; printf '%s\n' "$3" | sed 's/^/   /')
        _made=$(printf '%s\n' "$_made" | kubectl patch --local -f - -p "$_patch" -o json)
    fi
    printf '%s\n' "$_made" | kubectl create --validate=false -f -
}

# web [SPEC]: the Deployment web, whose pod responds on port 8080, and its Service on port 80.
web() {
    _deployment web "ports: [{name: http, containerPort: 8080}],
        command: [sh, -c, 'echo hello > /var/www/index.html; exec httpd -f -p 8080 -h /var/www'],
        readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 2, timeoutSeconds: 5}" "${1-}"
    kubectl expose deployment web --port=80 --target-port=8080
}

# client [NAME [SPEC]]: a Deployment whose pod only waits, to ask from.
client() { _deployment "${1-client}" "command: [sleep, '2147483647']" "${2-}"; }

# ready NAME: the Deployment has pods, and all of them are up to date and available.
ready() {
    _counts=$(kubectl get deployment "$1" -o 'jsonpath={.metadata.generation} {.spec.replicas}/{.status.observedGeneration} {.status.replicas} {.status.updatedReplicas} {.status.availableReplicas}') || return
    set -- ${_counts%/*}
    [ "$2" -gt 0 ] && [ "${_counts#*/}" = "$1 $2 $2 $2" ]
}

# page [PATH]: print a page of web. The API server fetches it from an endpoint of the Service.
page() { kubectl get --raw "/api/v1/namespaces/$NS/services/web:80/proxy/${1-}" --request-timeout=10s; }

serves() { ready web && page > /dev/null; }

# fetches CLIENT URL: the client's pod gets the page.
fetches() { kubectl exec "deployment/$1" -- timeout 4 wget -q -O /dev/null "$2"; }

# happened REASON: the namespace has an event with this reason.
happened() { prints . kubectl get events --field-selector "reason=$1" -o name; }

# on_worker: a SPEC that keeps a pod on the drill's worker.
on_worker() { echo "nodeSelector: {kubernetes.io/hostname: $WORKER}"; }

node_is() { prints "^$1\$" kubectl get node "$WORKER" -o 'jsonpath={.status.conditions[?(@.type=="Ready")].status}'; }

# node_works: the drill's worker is Ready, and its kubelet responds.
node_works() { node_is True && kubectl get --raw "/api/v1/nodes/$WORKER/proxy/healthz" --request-timeout=10s; }

# api_works [ADDRESS]: the API server at this address, or one behind the balancer, is ready.
api_works() { kubectl get --raw /readyz --request-timeout=5s ${1:+"--server=https://$1:6443"} > /dev/null; }

# writes: the API stores a change.
writes() { kubectl annotate namespace "$NS" --overwrite --request-timeout=20s "checked=$(date +%s%N)"; }

# listens PORT: a daemon of this host listens on the TCP port.
listens() { grep -Eq ":$(printf %04X "$1") [0-9A-F:]+ 0A " /proc/net/tcp*; }

# restart UNIT: apply the edits of its files.
restart() { systemctl daemon-reload && systemctl restart "$1"; }

# stop_container NAME: the kubelet of this host then starts it again.
stop_container() { crictl ps --quiet --name "^$1\$" | xargs -r crictl stop; }

# -- Ingress and the Gateway API -----------------------------------------------------------------------------

# through ingress|GATEWAY HOST[:PORT]: the client's pod asks the proxy of Ingresses, or a Gateway, for this host.
through() {
    if [ "$1" = ingress ]; then _serves=Ingresses; else _serves="Gateway $NS/$1"; fi
    _address=$(kubectl -n kube-system get services -l k8s-app=ingress \
        -o "jsonpath={.items[?(@.metadata.annotations.hardway\.dev/serves=='$_serves')].spec.clusterIP}")
    kubectl exec deployment/client -- timeout 4 wget -q -O - --header "Host: $2" "http://$_address${2#"${2%:*}"}/"
}

# gateway_api: apply substitutes for the CRDs of the Gateway API, unless the cluster has CRDs of it.
gateway_api() {
    if prints gateway.networking.k8s.io kubectl get crd -o name; then return; fi
    python -c 'from deploy import addons; print(addons.render("optional/gateway-api", {}))' |
        kubectl label --local -f - hardway.dev/made-by=drill -o json | kubectl create -f -
    kubectl wait crd -l hardway.dev/made-by=drill --for=condition=Established --timeout=120s
}

# no_gateway_api: remove the substitute CRDs that a drill applied, unless someone else uses them.
no_gateway_api() {
    if prints '^[a-z]*\.gateway' kubectl get gateways,httproutes,referencegrants -A \
        --field-selector "metadata.namespace!=$NS" -o name; then return; fi
    kubectl delete crd -l hardway.dev/made-by=drill,hardway.dev/stand-in
}

# -- etcd -----------------------------------------------------------------------------------------------

_UNIT=/etc/systemd/system/etcdlite.service
_first() { etcdctl --endpoints="https://$CONTROLLER_ADDRESS:2379" "$@"; }

# has_objects ETCDCTL...: the etcd that this command line asks has the objects of a cluster.
has_objects() { prints kube-system "$@" get /registry/namespaces/kube-system --keys-only; }
_cluster_of() { "$@" endpoint status -w fields | grep ClusterID; }

# is_member: this controller votes in the first controller's etcd, and reads from it.
is_member() {
    has_objects etcdctl && [ "$(_cluster_of etcdctl)" = "$(_cluster_of _first)" ] &&
        prints "started, $HOST, https://$ADDRESS:2380, .*false" _first member list
}

# _start_with FLAG [MEMBERS]: start the member once with another flag, and with another --initial-cluster.
_start_with() {
    cp $_UNIT /tmp/etcdlite.service
    sed -i "s/--initial-cluster-state=[a-z]*/$1/" $_UNIT
    if [ "${2-}" ]; then sed -i "s|--initial-cluster=[^ ]*|--initial-cluster=$2|" $_UNIT; fi
    restart etcdlite
    _code=0
    eventually has_objects etcdctl || _code=$?
    cp /tmp/etcdlite.service $_UNIT
    restart etcdlite
    eventually has_objects etcdctl && return $_code
}

# lead_store, on the first controller: without a quorum, its member goes on alone.
lead_store() {
    # A member that has just been started is silent at first. That says nothing about its data.
    eventually etcdctl get /registry/namespaces/kube-system --keys-only --consistency=s || return
    if within 15 has_objects etcdctl > /dev/null; then return; fi
    if ! has_objects etcdctl --consistency=s; then
        echo "the member on $HOST has no data to go on with"
        return 1
    fi
    _start_with --force-new-cluster=true
}

# join_store, on another controller: unless it is a member, it becomes a new one. Its old data is moved aside.
join_store() {
    eventually has_objects _first
    if within 5 is_member > /dev/null; then return; fi
    systemctl stop etcdlite
    for _id in $(_first member list | grep "https://$ADDRESS:2380" | cut -d , -f 1); do
        eventually _first member remove "$_id"
    done
    if [ -e /var/lib/etcd/member ]; then mv /var/lib/etcd/member "/var/lib/etcd-before-$(date +%s)"; fi
    eventually _first member add "$HOST" --peer-urls="https://$ADDRESS:2380"
    # It must ask only the first controller for the members. A later one may still run the old etcd.
    _start_with --initial-cluster-state=existing \
        "$CONTROLLER=https://$CONTROLLER_ADDRESS:2380,$HOST=https://$ADDRESS:2380"
}
