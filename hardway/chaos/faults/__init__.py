"""Implements the catalogue's faults on a running cluster. `fault.py` defines the `Fault` class.

Each module holds the faults for one kind of target. `linux/` has the underlying mechanisms, such as signals,
packet filters and full disks.
"""
