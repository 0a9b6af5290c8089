"""Ways to reach a cluster's hosts and daemons, and to wait for them."""
