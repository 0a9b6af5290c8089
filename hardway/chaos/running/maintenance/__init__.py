"""Rollouts and drains, and the watch on their workloads. They serve our own load and the user's."""
