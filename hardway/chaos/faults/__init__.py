"""The faults of the catalogue, on a running cluster. Each is applied once, and undone once (`fault.py`).

Each file has the faults of one kind of target. `linux/` has their means: signals, packet filters, full disks.
"""
