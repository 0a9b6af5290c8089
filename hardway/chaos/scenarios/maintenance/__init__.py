"""Watches workloads during rollouts and drains, for our own load and for the user's."""
