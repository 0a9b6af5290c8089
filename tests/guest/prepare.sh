#!/bin/bash
# Runs as root in the guest's file tree, before the boot: all that needs the package indexes.
set -euo pipefail
cd /home/user/hardway
chown -R user: .
apt="apt-get install --quiet --yes --no-install-recommends"

# An installed Debian has the busybox that is linked dynamically.
echo update_initramfs=no > /etc/initramfs-tools/update-initramfs.conf
$apt busybox
useradd stranger
touch /etc/hardway-test-guest  # the need `guest` of tests/support/needs.py
dpkg-query --show > /var/lib/packages-before
find /etc/systemd/system -type l | sort > /var/lib/services-before

# The first part of `sudo make up`.
HOME=/root SUDO_USER=user SUDO_UID=$(id -u user) make .venv/.system-packages

# For `checks.sh`. pytest has a folder of its own, so that the environment stays that of a user.
.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --target /opt/pytest -r requirements-test.lock
$apt --download-only docker.io docker-cli e2fsprogs git nfs-kernel-server open-iscsi tgt runsc
