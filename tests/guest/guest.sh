#!/bin/bash
# A stock Debian 14 in qemu, without network and without KVM: kernel modules, cgroup v2, systemd, AppArmor,
# and an ordinary user with sudo. It needs root, qemu-system-x86, mmdebstrap, debian-archive-keyring and e2fsprogs.
#
#   guest.sh build DIR         makes the disk. The user has this checkout in ~/hardway, after the downloads of
#                              `sudo make up`. The system itself is made once for each DIR.
#   guest.sh run DIR COMMAND   boots, runs COMMAND in ~/hardway in a login session, and exits with its code
#                              (125: the guest gave none). The disk stays as it was, so several guests can run.
#
# Each run has a folder in DIR/runs, with its output and console.log. LIMIT is the longest run in seconds.
# The guest's clock counts instructions, so timeouts hold however slow this machine is.
#
# With GUEST_ARCH=arm64, both commands are for a second guest, in DIR/arm64. It needs qemu-system-arm. Emulation is
# slow, so this x86-64 machine unpacks its packages and wheels. It has no systemd, and COMMAND runs as root.
set -euo pipefail
CHECKOUT=$(realpath "$(dirname "$0")/../..")
SYSTEM=linux-image-amd64,systemd-sysv,libpam-systemd,dbus,udev,kmod,apparmor,sudo,procps,iproute2
SYSTEM+=,ca-certificates,make,python3,python3-venv
# Set-up cannot download in a guest, so the programs that it would bring are part of this system.
ARM64=linux-image-arm64,kmod,mawk,mount,procps,iproute2,netbase,python3,busybox-static,haproxy,curl
ARM64+=,containerd,runc,containernetworking-plugins,nftables,iptables,conntrack,etcd-client,kubectl

debian_mirror() { apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p; }
# The settings that this machine has for that mirror.
mirror_settings() { apt-config dump Acquire | grep '^Acquire::Check-' || echo '// none'; }

system() {
    local mirror root=$dir/root
    mirror=$(debian_mirror)
    rm -rf --one-file-system "$root"
    mmdebstrap --variant=minbase --include="$SYSTEM" --skip=cleanup/apt/lists --dpkgopt=force-unsafe-io \
        --setup-hook='mkdir -p "$1/etc/initramfs-tools/conf.d"' \
        --setup-hook='echo MODULES=list > "$1/etc/initramfs-tools/conf.d/small"' \
        --setup-hook='printf "virtio_pci\nvirtio_blk\next4\ncrc32c\n" > "$1/etc/initramfs-tools/modules"' \
        --aptopt="$(mirror_settings)" --dpkgopt=force-confold forky "$root" ${mirror:+"$mirror"}
    chroot "$root" useradd --create-home --shell /bin/bash --groups sudo user
    echo 'user ALL=(ALL:ALL) NOPASSWD: ALL' > "$root/etc/sudoers.d/user"
    echo guest > "$root/etc/hostname"
    echo '127.0.0.1 localhost guest' > "$root/etc/hosts"
    echo 'share /mnt 9p trans=virtio,msize=262144 0 0' > "$root/etc/fstab"
    : > "$root/etc/resolv.conf"
    cat > "$root/etc/systemd/system/script.service" <<'UNIT'
[Unit]
After=multi-user.target
[Service]
User=user
PAMName=login
WorkingDirectory=/home/user/hardway
ExecStart=bash -lc 'bash /mnt/script 2>&1 | cat >> /mnt/output; echo $${PIPESTATUS[0]} > /mnt/code'
ExecStopPost=+systemctl --no-block poweroff
[Install]
WantedBy=graphical.target
UNIT
    chroot "$root" systemctl --quiet enable script.service
    chroot "$root" systemctl --quiet mask apt-daily{,-upgrade}.timer fstrim.timer e2scrub_all.timer
    touch "$dir/system-done"
}

system_arm64() {
    local mirror
    mirror=$(debian_mirror)
    rm -rf --one-file-system "$home/root"
    mmdebstrap --variant=extract --architectures=arm64 --skip=check/qemu --include='?essential' --include="$ARM64" \
        --aptopt="$(mirror_settings)" forky "$home/root" ${mirror:+"$mirror"}
    touch "$home/system-done"
}

# In a mount namespace of its own. This machine lends its way to the package indexes meanwhile.
disk() {
    local tree=$dir/tree lent=(/etc/{resolv.conf,hosts,ssl/certs/ca-certificates.crt}) file
    local content=$tree prepare=prepare.sh
    rm -rf --one-file-system "$dir"/{changes,work} "$home"/{disk,runs}
    mkdir -p "$dir"/{changes,work,tree}
    mount -t overlay overlay -o "lowerdir=$dir/root,upperdir=$dir/changes,workdir=$dir/work" "$tree"
    mkdir "$tree/home/user/hardway"
    git -C "$CHECKOUT" ls-files -z --cached --others --exclude-standard |
        tar -C "$CHECKOUT" --null --ignore-failed-read -T - -c | tar -C "$tree/home/user/hardway" -x
    if [ "$arch" = arm64 ]; then
        content=$home/root prepare=arm64-prepare.sh
        mkdir "$tree/arm64"
        mount --bind "$content" "$tree/arm64"
    fi
    mount -t proc proc "$tree/proc"
    mount --rbind /dev "$tree/dev"
    for file in "${lent[@]}"; do mount --bind -o ro "$file" "$tree$file"; done
    chroot "$tree" env -i PATH=/usr/sbin:/usr/bin LANG=C.UTF-8 PIP_CERT=/etc/ssl/certs/ca-certificates.crt \
        PIP_NO_CACHE_DIR=1 ${PIP_INDEX_URL:+PIP_INDEX_URL="$PIP_INDEX_URL"} \
        bash "/home/user/hardway/tests/guest/$prepare"
    umount --lazy "$tree"/{proc,dev} "${lent[@]/#/$tree}"
    mke2fs -q -t ext4 -d "$content" "$home/disk" 16G
}

run() {
    local share
    mkdir -p "$home/runs"
    share=$(mktemp -d "$home/runs/XXXXXX")
    chmod 777 "$share"
    echo "$1" | install -m 644 /dev/stdin "$share/script"
    for file in output code; do install -m 666 /dev/null "$share/$file"; done
    timeout "${LIMIT:-5400}" "${qemu[@]}" -nic none -smp 1 -m 4096 -accel tcg \
        -icount shift=0,sleep=on -rtc clock=vm -display none -no-reboot -serial "file:$share/console.log" \
        -kernel "$home"/root/boot/vmlinuz-* -initrd "$home"/root/boot/initrd.img-* \
        -append "root=/dev/vda rw console=$console quiet panic=-1 mitigations=off" -device virtio-rng-pci \
        -drive "file=$home/disk,format=raw,if=virtio,cache=unsafe,snapshot=on" \
        -virtfs "local,path=$share,mount_tag=share,security_model=mapped-xattr" &
    guest=$!
    trap 'kill $guest 2> /dev/null || true' EXIT
    tail -n +1 -f --pid=$guest "$share/output"
    code=$(cat "$share/code")
    exit "${code:-125}"
}

dir=$(realpath -m "${2:-.}")
arch=${GUEST_ARCH:-amd64}
case $arch in
amd64) home=$dir console=ttyS0 qemu=(qemu-system-x86_64 -cpu Westmere) ;;
# Newer models have pointer authentication, which is very slow to emulate.
arm64) home=$dir/arm64 console=ttyAMA0 qemu=(qemu-system-aarch64 -machine virt -cpu cortex-a72) ;;
*)
    echo "GUEST_ARCH is $arch: it must be amd64 or arm64" >&2
    exit 2
    ;;
esac
for program in "${qemu[0]}" mmdebstrap mke2fs; do
    command -v $program > /dev/null || { echo "$program is absent; the head of $0 names the packages" >&2; exit 1; }
done
case "${1:-} $#" in
"build 2")
    if [ ! -e "$dir/hardway-guest" ] && [ -n "$(ls -A "$dir" 2> /dev/null)" ]; then
        echo "$dir has other content: name a new folder" >&2
        exit 1
    fi
    mkdir -p "$home"
    touch "$dir/hardway-guest"
    [ -e "$dir/system-done" ] || system
    [ -e "$home/system-done" ] || system_arm64
    dir=$dir home=$home arch=$arch CHECKOUT=$CHECKOUT unshare --mount bash -euo pipefail -c "$(declare -f disk); disk"
    ;;
"run 3") run "$3" ;;
*)
    sed -n '2,14s/^# \?//p' "$0" >&2
    exit 2
    ;;
esac
