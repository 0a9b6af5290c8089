"""The collector of spans on each host of a cluster with `tracing: true`."""
