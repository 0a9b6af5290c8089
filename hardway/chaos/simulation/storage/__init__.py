"""A simulated CSI driver, with its sidecars. It serves the simulated cluster and the tests."""
