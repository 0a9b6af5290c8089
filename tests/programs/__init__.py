"""The real programs that tests and benchmarks compare Hardway with. `make programs` fetches them.

They are unpacked in the virtual environment, but not into its `bin`: each has a folder of its own, which is
on the PATH only for a test that names it (`tests/support/needs.py`).
"""
