"""Random histories: seeded steps for a workload, its claims and its budget, on both sides in lockstep.

`generate.py` draws the actions, `snapshot.py` says what is compared, and `compare.py` runs and shrinks them.
"""
