"""`etcdutl` for the hosts and images that lack the real one. It has the commands for snapshots."""
