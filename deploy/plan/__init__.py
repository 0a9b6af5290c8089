"""The plan of a cluster: its steps, units, files and paths."""
