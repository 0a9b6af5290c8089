"""The Linux mechanisms that faults are built from. These modules do not depend on a cluster.

Every fault is a `Fault`: a context manager that also has `apply` and `undo`.

    process.py   kill                                           by pid
    network.py   partitioned, lossy, throttled                  by the path of a network namespace
    stall.py     stalled                                        by the path of a network namespace
    delay.py     delayed                                        by the path of a network namespace
    disk.py      full, small_disk, flip_byte                    by directory or file
    fsync.py     slow_fsync, failing_fsync                      for a program started under its filter

A fault changes only the process, namespace or file that it is given, never the machine's own network rules.
"""
