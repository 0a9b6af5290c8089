"""A simulated host: its start, its file tree, its network and its pid 1."""
