"""Volumes and load balancers that exist only as API objects, for clusters with simulated nodes."""
