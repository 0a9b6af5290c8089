#!/bin/bash
# pid 1 of the arm64 guest. It mounts what systemd would, and runs the command of `guest.sh run` as root.
export PATH=/usr/sbin:/usr/bin HOME=/root LANG=C.UTF-8 HARDWAY_OUTSIDE=none
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t cgroup2 -o nsdelegate cgroup2 /sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs /run
mount -t devtmpfs dev /dev
mount --mkdir -t devpts devpts /dev/pts
mount --mkdir -t tmpfs tmpfs /dev/shm
ln -s /proc/self/fd /dev/fd
ldconfig
hostname guest
ip link set lo up
modprobe --all virtio_rng 9pnet_virtio 9p
mount -t 9p -o trans=virtio,msize=262144 share /mnt

cd /home/user/hardway || exit
bash /mnt/script < /dev/null 2>&1 | cat >> /mnt/output
echo "${PIPESTATUS[0]}" > /mnt/code
busybox poweroff -f
