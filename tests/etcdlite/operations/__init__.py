"""A seed plays the operator of an etcd cluster: `python -m tests.etcdlite.operations --seeds 300`.

Whole members run, from their flags to their ports and files. Only the kernel is simulated, so a seed repeats.
"""
