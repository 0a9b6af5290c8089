"""Slips in the configuration files that protect a cluster: ours must be as safe with them as Kubernetes."""
