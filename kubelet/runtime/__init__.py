"""The reports of the container runtime: the state of pods, and their logs."""
