"""A simulated machine: hosts, processes, a network and disks, all decided by one seed. See ../DESIGN.md."""
