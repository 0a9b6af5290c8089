"""Snapshots in the format of the real etcd, and the data directories that are made from them."""
