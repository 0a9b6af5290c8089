"""A simulated CSI driver and its sidecars, used by the simulated cluster and by tests."""
