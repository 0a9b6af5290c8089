"""Runs the same pods on our kubelet and on the real one, and compares what a user can see."""
