"""Performs rollouts and drains and monitors the affected workloads, for both test loads and applications."""
