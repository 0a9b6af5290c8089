"""The faults of the catalogue. Each is applied once, and undone once (`fault.py`).

daemons.py, disks.py, hosts.py, links.py, machine.py, certificates.py   act on a running cluster
linux/                     has their means: signals, packet filters, full disks
maintenance.py             rolls out and drains through the API, so it serves both testbeds
watchdog.py, poweron.py    are processes that undo faults
"""
