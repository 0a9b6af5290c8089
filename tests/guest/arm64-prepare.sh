#!/bin/bash
# Runs as root in the file tree of the x86-64 guest, and completes that of the arm64 guest in /arm64.
# No arm64 program runs here. Both have the same Python, so generated code and bytecode fit both.
set -euo pipefail
cd /home/user/hardway
root=/arm64

# The packages are only unpacked. This is the part of their scripts that a cluster needs.
configure() {
    local name
    cp /etc/{passwd,group,nsswitch.conf,hostname} $root/etc
    echo '127.0.0.1 localhost guest' > $root/etc/hosts
    : > $root/etc/resolv.conf
    mkdir -p $root/{mnt,opt,usr/local/bin}
    rm -df $root/var/run
    ln -s /run $root/var/run
    ln -sf mawk $root/usr/bin/awk
    for name in ip{,6}tables{,-save,-restore}; do ln -sf xtables-nft-multi "$root/usr/sbin/$name"; done
    python3 -m compileall -q -s $root -p / $root/usr/lib/python3.*
}

# The environment of `make`, with the wheels for arm64 in the place of those for x86-64.
environment() {
    local site
    make .venv/.ready
    site=$(echo .venv/lib/python3.*/site-packages)
    # pip evaluates markers for the processor on which it runs.
    sed 's/platform_machine ==/platform_machine !=/' requirements.lock > /tmp/arm64.lock
    .venv/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --only-binary :all: \
        --platform=manylinux{2014,_2_{17..41}}_aarch64 --target /tmp/site-packages -r /tmp/arm64.lock
    mv "$site"/*hardway* /tmp/site-packages
    rm -r "$site"
    mv /tmp/site-packages "$site"
    rm -rf --one-file-system "$root$PWD"
    cp --archive --parents "$PWD" $root
}

# Debian's kernel needs modules to read its disk.
initrd() {
    local version folder=/tmp/initrd module
    version=$(ls $root/usr/lib/modules)
    depmod --basedir $root "$version"
    mkdir -p $folder/{dev,disk}
    cp $root/usr/bin/busybox $folder
    modprobe --dirname $root --set-version "$version" --show-depends --all virtio_pci virtio_blk crc32c_generic ext4 |
        awk '$1 == "insmod" && !seen[$2]++ {print $2}' |
        while read -r module; do
            cp "$module" $folder
            basename "$module"
        done > $folder/modules
    install /dev/stdin $folder/init <<END
#!/busybox sh
while read -r module; do
    /busybox xzcat \$module > module.ko && /busybox insmod module.ko
done < modules
/busybox mount -t devtmpfs dev /dev
/busybox mount -t ext4 /dev/vda /disk
exec /busybox switch_root /disk /bin/bash $PWD/tests/guest/arm64-init.sh
END
    (cd $folder && find . | cpio --quiet --create --format=newc) > "$root/boot/initrd.img-$version"
}

configure
initrd
environment
