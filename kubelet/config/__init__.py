"""The kubelet's configuration file and credentials."""
