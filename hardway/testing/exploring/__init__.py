"""Explores an operator: one run without faults, then one for each fault at each of its writes."""
