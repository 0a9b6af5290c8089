"""Volumes that the kubelet mounts without a driver: NFS, iSCSI, and local volumes."""
