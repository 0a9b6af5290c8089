"""What the container runtime reports: the state of pods, and their logs."""
