#!/bin/bash
# The part `nodes` of checks.sh: IPVS, NFS, iSCSI, block devices and gVisor, on one cluster.
cluster="$hardway --topology tests/guest/nodes.yaml"
iqn=iqn.2026-01.test.hardway:disks

# soon SECONDS COMMAND...: the command succeeds within that time.
soon() {
    local until=$((SECONDS + $1)) said
    shift
    until said=$("$@" 2>&1); do
        [ $SECONDS -lt $until ] || { echo "$said"; return 1; }
        sleep 2
    done
}

# pod NAME NODE SPEC [CONTAINER]: a pod that sleeps. The last two are more fields, in YAML's flow style.
pod() {
    local mounted='volumeMounts: [{name: v, mountPath: /v}]'
    kubectl create -f - > /dev/null <<END
---
{apiVersion: v1, kind: Pod, metadata: {name: $1}, spec: {nodeName: $2, terminationGracePeriodSeconds: 1, $3,
  containers: [{name: c, image: "busybox:1.35", command: [sleep, "3600"], ${4-$mounted}}]}}
END
}

# claim NAME MODE ACCESS SOURCE: a PersistentVolume and its claim.
claim() {
    local both="volumeMode: $2, accessModes: [$3], storageClassName: ''"
    kubectl create -f - > /dev/null <<END
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: $1}, spec: {$both, capacity: {storage: 32Mi}, $4}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: $1},
  spec: {$both, volumeName: $1, resources: {requests: {storage: 32Mi}}}}
END
}

uses() { echo "volumes: [{name: v, persistentVolumeClaim: {claimName: $1, readOnly: ${2:-false}}}]"; }
raw='volumeDevices: [{name: v, devicePath: /dev/raw}]'
events() { kubectl get events --field-selector "involvedObject.name=$1"; }
ready() { kubectl wait --for=condition=Ready --timeout=90s "${@/#/pod/}" || { kubectl get events; false; }; }
gone() { kubectl delete --timeout=60s "${@/#/pod/}"; }
inside() { kubectl exec "$1" -c c -- sh -ec "$2"; }
on() { sudo $cluster exec "$1" -- sh -ec "$2"; }
sessions() { grep -s . /sys/class/iscsi_session/*/ifacename; }

proxy_suite() {
    sudo modprobe --all ip_vs br_netfilter
    sudo env PYTHONPATH=/opt/pytest PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 PATH="$PWD/.venv/bin:/usr/sbin:/usr/bin" \
        python -m pytest -p pytest_timeout -p no:cacheprovider -q -k ipvs tests/kubeproxy/test_kubeproxy_{,ipvs_}kernel.py
}

ipvs() {
    check "IPVS passes the suite of all modes, and its own" says '^[0-9]+ passed, [0-9]+ deselected' proxy_suite
    check "IPVS serves the Services" says "10.32.0.1:443 lc" on worker-0 "ipvsadm -L -n"
    check "smoke with IPVS" $cluster smoke
}

nfs_server() {
    on controller-0 "
        mkdir -p /run/export /var/lib/nfs/v4recovery && touch /etc/exports /var/lib/nfs/etab /var/lib/nfs/rmtab
        mount -t tmpfs none /run/export && mount -t nfsd none /proc/fs/nfsd
        exportfs -o rw,fsid=0,no_root_squash,no_subtree_check 10.240.0.0/24:/run/export
        rpc.mountd --no-nfs-version 3 < /dev/null > /dev/null 2>&1
        rpc.nfsd --no-nfs-version 3 --grace-time 10 --lease-time 10 2"
}

nfs() {
    local export="server: 10.240.0.10, path: /"
    check "an NFS server runs" nfs_server || return
    claim nfs Filesystem ReadWriteMany "nfs: {$export}, mountOptions: [nfsvers=4.1, noatime]"
    pod nfs-0 worker-0 "$(uses nfs)"
    pod nfs-1 worker-1 "$(uses nfs)"
    pod nfs-inline worker-1 "volumes: [{name: v, nfs: {$export, readOnly: true}}]"
    pod nfs-wrong worker-0 "volumes: [{name: v, nfs: {server: 10.240.0.10, path: /absent}}]"
    check "pods with NFS volumes run" ready nfs-0 nfs-1 nfs-inline || return
    check "NFS: a pod writes" inside nfs-0 "echo shared > /v/file"
    check "NFS: a pod of another node reads that" says shared inside nfs-1 "cat /v/file"
    check "NFS: mount options hold" says "noatime.*vers=4.1" inside nfs-0 "grep ' /v ' /proc/mounts"
    check "NFS: an inline volume is read-only" says "Read-only" inside nfs-inline "cat /v/file; ! touch /v/new"
    check "NFS: a failed mount is an event" soon 30 says "FailedMount.*/absent" events nfs-wrong
    check "NFS: pods terminate" gone nfs-inline nfs-wrong
    check "NFS: their files stay" on controller-0 "test -s /run/export/file"
}

# It leaves a pod with unwritten data, which `down` has to stop.
nfs_lost() {
    on controller-0 "nft 'add table ip lost; add chain ip lost in { type filter hook input priority 0; };
        add rule ip lost in tcp dport 2049 drop'"
    inside nfs-0 "echo more >> /v/file" > /dev/null 2>&1 &
    check "NFS lost: the node has statistics" says nfs-1 kubectl get --request-timeout=20s --raw /api/v1/nodes/worker-1/proxy/stats/summary
    check "NFS lost: a pod terminates" gone nfs-1
    pod after worker-1 "restartPolicy: Always" ""
    check "NFS lost: another pod starts" ready after
}

iscsi_target() {
    local admin="sudo tgtadm --lld iscsi" lun
    $admin --op new --mode target --tid 1 --targetname $iqn || return
    for lun in 1 2; do
        truncate -s 32M /var/tmp/lun$lun
        $admin --op new --mode logicalunit --tid 1 --lun $lun --backing-store /var/tmp/lun$lun || return
    done
    $admin --op new --mode account --user guest --password only-a-test-word
    $admin --op bind --mode account --tid 1 --user guest
    $admin --op bind --mode target --tid 1 --initiator-address ALL
}

iscsi() {
    local target="targetPortal: 127.0.0.1, iqn: '$iqn', chapAuthSession: true, secretRef: {name: chap}"
    check "an iSCSI target runs" iscsi_target || return
    kubectl create secret generic chap --from-literal=node.session.auth.{username=guest,password=only-a-test-word} > /dev/null
    claim disk Filesystem ReadWriteOnce "iscsi: {$target, lun: 1, fsType: ext4}, mountOptions: [noatime]"
    claim lun Block ReadWriteOnce "iscsi: {$target, lun: 2}"
    pod disk-0 worker-0 "$(uses disk), securityContext: {fsGroup: 77}"
    pod lun worker-0 "$(uses lun)" "$raw"
    check "pods with iSCSI volumes run" ready disk-0 lun || return
    check "iSCSI: a blank disk is formatted and mounted" says "ext4.*noatime" inside disk-0 "grep ' /v ' /proc/mounts"
    check "iSCSI: it has the fsGroup" says '^77$' inside disk-0 "echo kept > /v/file; stat -c %g /v/file"
    inside lun "echo raw-lun | dd of=/dev/raw conv=fsync" 2> /dev/null
    check "iSCSI: a raw volume is the target's disk" says raw-lun head -c 7 /var/tmp/lun2
    pod disk-1 worker-1 "$(uses disk)"
    check "iSCSI: a second node has to wait" soon 30 says "Waiting for detach" events disk-1
    check "iSCSI: pods terminate" gone disk-0 lun
    check "iSCSI: the disk moves to the other node" ready disk-1
    check "iSCSI: its files too" says kept inside disk-1 "cat /v/file"
    gone disk-1 > /dev/null
    check "iSCSI: no session is left" nothing sessions
    pod disk-inline worker-0 "volumes: [{name: v, iscsi: {$target, lun: 1, readOnly: true, initiatorName: '$iqn.pod'}}]"
    ready disk-inline > /dev/null
    check "iSCSI: an inline volume is read-only" says "Read-only" inside disk-inline "grep kept /v/file; ! touch /v/new"
}

disks() {
    local here="nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions:
        [{key: kubernetes.io/hostname, operator: In, values: [worker-1]}]}]}}" one two
    truncate -s 32M /var/tmp/loop{1,2}
    one=$(sudo losetup --find --show /var/tmp/loop1) two=$(sudo losetup --find --show /var/tmp/loop2)
    claim local Filesystem ReadWriteOnce "local: {path: $one}, $here"
    claim raw Block ReadWriteOnce "local: {path: $two}, $here"
    pod local worker-1 "$(uses local)"
    pod local-ro worker-1 "$(uses local true)"
    pod raw worker-1 "$(uses raw)" "$raw"
    pod raw-ro worker-1 "$(uses raw true)" "$raw"
    check "pods with local disks run" ready local local-ro raw raw-ro || return
    check "a raw volume can be written" inside raw "echo raw-disk | dd of=/dev/raw conv=fsync"
    check "a read-only one only read" inside raw-ro "head -c 8 /dev/raw | grep raw-disk; ! echo no > /dev/raw"
    truncate -s 96M /var/tmp/loop1
    sudo losetup --set-capacity "$one"
    kubectl patch pv local --patch '{"spec": {"capacity": {"storage": "96Mi"}}}' > /dev/null
    check "a local volume is expanded" soon 40 says 96Mi kubectl get pvc local
    check "its file system too" inside local "dd if=/dev/zero of=/v/large bs=1M count=50"
    check "pods with local disks end" gone local local-ro raw raw-ro
}

gvisor() {
    local server='{name: web, image: "busybox:1.35", restartPolicy: Always,
        command: [sh, -c, "echo served | tee /tmp/index.html; exec httpd -f -p 8080 -h /tmp"]}'
    pod gvisor worker-0 "runtimeClassName: gvisor, initContainers: [$server]" ""
    check "a gVisor pod runs" ready gvisor || return
    check "gVisor: exec, on its kernel" says gVisor inside gvisor dmesg
    check "gVisor: logs" says served kubectl logs gvisor -c web
    check "gVisor: containers share the network" says served inside gvisor "wget -qO- localhost:8080"
    check "gVisor: DNS" says 10.32.0.1 inside gvisor "nslookup kubernetes.default.svc.cluster.local"
    check "gVisor: statistics" soon 60 says "web +[0-9]+m +[1-9][0-9]*Mi" kubectl top pod gvisor --containers
    check "gVisor: an exit code" says "^7$" sh -c 'kubectl run code -qi --rm --restart=Never --image=busybox:1.35 \
        --overrides="{\"spec\": {\"runtimeClassName\": \"gvisor\"}}" -- sh -c "exit 7" < /dev/null; echo $?'
    check "gVisor: the pod terminates" gone gvisor
    check "gVisor: no process is left" soon 20 nothing pgrep -fl '^runsc'
}

nodes_up() {
    check "servers and runsc are installed" sudo apt-get install --yes --quiet --no-install-recommends \
        e2fsprogs nfs-kernel-server open-iscsi tgt runsc || return
    check "doctor finds what they need" lacks "(warn|FAIL) +(IPVS|NFS|iSCSI|disk|class)" sudo $cluster doctor
    check "up with IPVS and gVisor" sudo $cluster up --timeout 200
}

nodes_down() {
    check "down, with a lost NFS server and an iSCSI session" timeout 90 sudo $cluster down
    check "down leaves no session" nothing sessions
    check "clean" sudo $cluster clean
}

nodes() {
    local -x KUBECONFIG=$PWD/.state/nodes/pki/admin.kubeconfig
    nodes_up && for each in ipvs nfs iscsi disks gvisor nfs_lost; do $each; done
    nodes_down
}
