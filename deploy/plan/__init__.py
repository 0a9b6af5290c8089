"""What a cluster consists of: its steps, units, files and paths."""
