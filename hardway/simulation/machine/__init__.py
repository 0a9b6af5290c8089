"""A deterministic simulation of hosts, processes, a network and disks. See ../DESIGN.md."""
