#!/bin/bash
# The parts `cgroups` and `net_cls` of checks.sh: with cgroup v2, limits hold, and a node is the root of its own cgroups.

# For a plain `sh`, busybox would run its own shell and tools.
on_node() { kubectl exec privileged -- chroot /host /bin/sh -ec "$1"; }
# As Cilium does it: a new mount, in the cgroup namespace of the node's pid 1.
mounted_anew() { on_node "nsenter -t 1 -C -m sh -ec 'mount -m -t cgroup2 none /run/anew; cd /run/anew; echo */'"; }
cgroup_options() { grep ' /sys/fs/cgroup ' /proc/mounts; }

# The kubelet must report the CPU time of the node's cgroup, which is less than the machine's.
node_usage() {
    local reported counted
    reported=$(kubectl get --raw /api/v1/nodes/worker-0/proxy/metrics/resource | awk '/^node_cpu_usage/ {print int($2)}')
    counted=$(awk '/^usage_usec/ {print int($2 / 1e6)}' /sys/fs/cgroup/hardway/small-*/worker-0/cpu.stat)
    echo "reported $reported s, counted $counted s"
    [ "$reported" -gt 0 ] && [ "$reported" -le "$counted" ]
}

limits_hold() {
    pod limited worker-0 "restartPolicy: Never" "resources: {limits: {cpu: 200m, memory: 32Mi}}"
    check "a pod with limits runs" ready limited || return
    check "it sees its limits" says "^0::/ 20000 100000 $((32 << 20))$" \
        inside limited 'echo $(grep ^0: /proc/self/cgroup; cat /sys/fs/cgroup/cpu.max /sys/fs/cgroup/memory.max)'
    check "its CPU is throttled" says "nr_throttled [1-9][0-9]" \
        inside limited "timeout 2 sh -c 'while :; do :; done' || cat /sys/fs/cgroup/cpu.stat"
    inside limited "dd if=/dev/zero of=/dev/null bs=64M count=1" &> /dev/null
    check "it is killed above its memory" soon 30 says OOMKilled kubectl get pod limited
    gone limited > /dev/null
}

privileged_pod() {
    local own='^kubepods/ system/$'
    pod privileged worker-0 "hostPID: true, volumes: [{name: v, hostPath: {path: /}}]" \
        "securityContext: {privileged: true}, volumeMounts: [{name: v, mountPath: /host}]"
    check "a privileged pod runs" ready privileged || return
    check "it sees only its node's cgroups" says "$own" inside privileged "cd /sys/fs/cgroup; echo */"
    check "also by a hostPath" says "$own" inside privileged "cd /host/sys/fs/cgroup; echo */"
    check "also in a mount of its own" says "$own" mounted_anew
    check "it sees its node's interfaces" says cni0 on_node "ls /sys/class/net"
    check "it finds its node's tools" says privileged on_node "crictl pods"
    gone privileged > /dev/null
}

# The groups of a crashed host stay, with their controllers.
crash_and_up() {
    local group
    group=$(echo /sys/fs/cgroup/hardway/small-*/worker-0)
    echo 1 | sudo tee "$group/cgroup.kill"
    soon 20 grep "populated 0" "$group/cgroup.events" && sudo $small up
}

cgroups_of_a_node() {
    limits_hold
    privileged_pod
    check "a node's usage is its own" node_usage
    check "a command on a node is in its cgroup" says '^0::/system$' sudo $small exec worker-0 -- cat /proc/self/cgroup
    check "pods have AppArmor" says cri-containerd sudo sh -c 'cat /proc/[0-9]*/attr/current | sort -u'
    check "a crashed node starts again" crash_and_up && limits_hold
}

cgroups() {
    local -x KUBECONFIG=$PWD/.state/small/pki/admin.kubeconfig
    local before
    before=$(machine; cgroup_options)
    check "up with one worker" sudo $small up --controllers 1 --workers 1 && cgroups_of_a_node
    check "clean" sudo $small clean
    check "the machine is as it was" diff <(echo "$before") <(machine; cgroup_options)
}

# Some VPN clients, such as Mullvad's, mount this one controller of version 1 on a machine with version 2.
# This part runs last, because the kernel may keep the hierarchy after it is unmounted.
net_cls() {
    local -x KUBECONFIG=$PWD/.state/small/pki/admin.kubeconfig
    local vpn=/sys/fs/cgroup/net_cls before
    check "net_cls is mounted" sudo mount --mkdir -t cgroup -o net_cls net_cls $vpn || return
    before=$(machine; cgroup_options)
    check "doctor finds version 2" says "ok +cgroups +version 2, with cpu, memory, pids" sudo $hardway doctor
    if check "up with one worker" sudo $small up --controllers 1 --workers 1; then
        check "the cluster has no group in net_cls" nothing find $vpn -mindepth 1 -type d
        limits_hold
    fi
    check "clean" sudo $small clean
    check "the machine is as it was" diff <(echo "$before") <(machine; cgroup_options)
    sudo umount $vpn && sudo rmdir $vpn
}
