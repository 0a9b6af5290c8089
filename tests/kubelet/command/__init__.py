"""Each flag of the kubelet has its effect. See `tests/support/wholedaemon`."""
