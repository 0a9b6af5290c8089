"""A container runtime inside the kubelet. It calls runc, and needs no containerd or root (docs/adr/006)."""
