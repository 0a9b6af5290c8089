"""A simulated reader makes slips in labs 00 to 12, and calls `lab check` after each.

The check has no say in what a slip has done. The cluster is compared with that of a reader without slips:

- If the step has left the same, the slip is harmless.
- If it has left something else, and a block has failed or something is absent, the slip does harm.
- Otherwise only some content differs. If the check refuses that, it counts as harm. If not, the slip
  stays in the cluster, and all later pages must work with it.

The reader undoes most other slips in place, since a new cluster takes minutes.
"""
