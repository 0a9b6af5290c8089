#!/bin/bash
# Runs in the guest, as its user: `checks.sh PART...`. Each part is a function below.
hardway=.venv/bin/hardway
small="$hardway --name small"
PATH=$PWD/.venv/bin:$PATH  # as `up` tells its user: set-up puts kubectl there
passed=0 failed=0

check() {
    local name=$1 began=$SECONDS said
    shift
    if said=$("$@" 2>&1); then
        echo "ok      $name ($((SECONDS - began)) s)"
        passed=$((passed + 1))
    else
        echo "FAILED  $name ($((SECONDS - began)) s)"
        tail -n 60 <<< "$said" | sed 's/^/        /'
        failed=$((failed + 1))
        return 1
    fi
}

# says PATTERN COMMAND...: the command succeeds, and its output has the pattern.
says() {
    local pattern=$1 said code
    shift
    said=$("$@" 2>&1)
    code=$?
    echo "$said"
    [ $code = 0 ] && grep -qE -- "$pattern" <<< "$said"
}

# lacks PATTERN COMMAND...: the command prints something, and not the pattern. Its exit code does not count.
lacks() {
    local pattern=$1 said
    shift
    said=$("$@")
    echo "$said"
    [ -n "$said" ] && ! grep -qE -- "$pattern" <<< "$said"
}

fails() { ! "$@"; }
nothing() { ! "$@" 2>&1 | grep .; }
without_sudo() { setpriv --no-new-privs "$@"; }

machine() {
    ip -brief link
    sudo nft list ruleset
    cut -d' ' -f2 /proc/mounts | grep -v ^/run/credentials | sort
    ls -d /sys/fs/cgroup/hardway* /run/hardway* 2> /dev/null
    ss -Hltn | awk '{print $4}' | sort
    pgrep -l 'hardway|containerd|haproxy|slirp'
}

packages() {
    check "no package was replaced or removed" nothing comm -23 <(sort /var/lib/packages-before) <(dpkg-query --show | sort)
    check "no service was enabled" diff /var/lib/services-before <(find /etc/systemd/system -type l | sort)
    check "every package is present" says "every package is present" $hardway install-packages
}

# With the link of systemd-resolved, and before anything has loaded br_netfilter.
rootless() {
    local own="$hardway --state $HOME/rootless"
    sudo mkdir -p /run/systemd/resolve
    echo 'nameserver 127.0.0.53' | sudo tee /run/systemd/resolve/stub-resolv.conf > /dev/null
    sudo ln -sf ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
    if check "up without root names the missing module" says "no br_netfilter" $own up --controllers 1 --workers 1; then
        check "the cluster sees the name server" $own exec router -- grep 127.0.0.53 /etc/resolv.conf
        check "smoke without root" $own smoke
    fi
    check "sudo stops a cluster without root" says "stopped [0-9]+ hosts" sudo $own down
    check "clean" $own clean
}

readme() {
    local before example
    before=$(machine)
    example=$(sed -n '/^<!-- run: kubectl -->$/,/^```$/p' README.md | sed '1,2d;$d')
    check "sudo make up" sudo make up || return
    check "the machine's bridges are not filtered" says '^0$' cat /proc/sys/net/bridge/bridge-nf-call-iptables
    check "the README's example" timeout 120 bash -ex -c "$example"
    check "no unit crashes" lacks "times in a row" $hardway status
    check "status, as the user" says "leader.*KiB" without_sudo make status
    check "logs, as the user" without_sudo $hardway logs worker-0 kubelet
    check "add-ons, as the user" says 20-cluster-dns without_sudo $hardway addons list
    check "doctor, as the user" without_sudo $hardway doctor
    check "doctor, with sudo" says "ok +cgroups +version 2" sudo $hardway doctor
    check "a command that needs root says so" says "needs root" fails without_sudo $hardway down
    check "the context is the user's" sh -c "sudo $hardway kubeconfig --merge && kubectl --context hardway-lab get nodes"
    sudo chmod 755 ~
    check "a stranger reads no key" says "Permission denied" fails sudo -u stranger cat .state/lab/pki/admin.kubeconfig
    check "make smoke" make smoke
    check "make down" make down
    check "the machine is as it was" diff <(echo "$before") <(machine)
    check "clean" $hardway clean
    check "no folder of root is left" nothing find ~ -type d -user root
}

settings() { sudo sysctl -a -r '^(vm|kernel.(panic|core|hostname|keys)|fs.(nr_open|file-max)|net.ipv4.ip_forward)'; cat /proc/swaps; }

chapter() {
    sudo .venv/bin/python -c "from tests.bare.hosts import *; Hosts(State('bare', Path('.state/bare'))).chapter($1)"
}

# The hard way with cgroup v2, on a machine that has swap and a systemd of its own, and no OpenSSH.
bare() {
    local before number
    sudo sh -c 'umask 077; fallocate -l 16M /swap && mkswap -q /swap && swapon /swap'
    before=$(machine; settings)
    if check "bare up" $hardway bare up; then
        check "a bare host cannot stop the swap" says "Not superuser" fails $hardway bare exec server -- swapoff /swap
        for number in {2..12}; do check "chapter $number" chapter "$number" || break; done
    fi
    check "bare clean" $hardway bare clean
    check "the machine is as it was" diff <(echo "$before") <(machine; settings)
    sudo swapoff /swap
}

# The part of that which depends on cgroup v2, in a fraction of the time.
bare_pod() { check "a pod on a bare host has its limits" sudo .venv/bin/python -m tests.guest.bare_pod; }

# A dev container or a CI job. It borrows the guest's /usr, and has its state on a volume.
container() {
    check "Docker is installed" sudo apt-get install --yes --quiet --no-install-recommends docker.io docker-cli || return
    sudo tar -C / -c etc bin sbin lib lib64 | sudo docker import - bare > /dev/null
    check "pods in a privileged container have limits" sudo docker run --rm --privileged --network none \
        -v /usr:/usr:ro -v "$PWD:$PWD" -v /state -w "$PWD" bare sh -exc "
            mkdir -p /tmp /run /var/lib /var/log
            $hardway --state /state/lab up --controllers 1 --workers 1
            ls /sys/fs/cgroup/hardway/*/worker-0/kubepods/memory.max"
}

# With CI, a denied privilege is a failure.
pytest_as_root() {
    # Some tests start pytest again, so the environment itself must find it.
    echo /opt/pytest > "$(echo .venv/lib/python3*/site-packages)/pytest.pth"
    sudo env CI=true PATH="$PWD/.venv/bin:/usr/sbin:/usr/bin" python -m pytest "$@"
}

# The files of CI's tests that need root. Only here do they meet cgroup v2 and AppArmor.
root_tests() {
    local files
    files=$(grep -rlE --include='test_*.py' '(needs|require)\(.*"root"|tests\.kubelet\.mounts' tests \
        --exclude-dir={bare,e2e,machines,real,released})
    check "the kernel has IPVS" sudo modprobe ip_vs
    check "git is installed" sudo apt-get install --yes --quiet --no-install-recommends git
    # The tests take long, so their progress is shown.
    pytest_as_root --part quick --part medium $files
    check "the tests that need root" test $? = 0
}

# The chaos scenarios that run on no other test machine. A skipped test does not count.
scenarios() {
    check "the scenarios that only a guest runs" says '\b5 passed' pytest_as_root tests/e2e/test_chaos{,_scenarios}.py \
        -k 'members-killed or minority-partition or majority-partition or member-replaced or serves_stale_reads'
}

# The only part for the arm64 guest, where it runs as root.
arm64() {
    local -x KUBECONFIG=$PWD/.state/small/pki/admin.kubeconfig
    check "the images are built" .venv/bin/python -m deploy.images.standard || return
    if check "up with one worker" $small up --controllers 1 --workers 1; then
        check "the node is arm64" says worker-0 kubectl get nodes --selector kubernetes.io/arch=arm64
        check "smoke" $small smoke
    fi
    check "clean" $small clean
}

. "$(dirname "$0")/nodes.sh"
. "$(dirname "$0")/cgroups.sh"

for part in "${@:?name at least one part}"; do "$part"; done
echo "$*: $passed passed, $failed failed"
[ $failed = 0 ]
