"""Multi-version concurrency control (MVCC): every key at every revision since the last compaction.

Each write transaction gets the next number, its *revision*, and overwrites nothing. So a client can read all
keys as they were at one revision, and then watch from the next one without missing a change. Kubernetes
shows the revision as `resourceVersion`, and every informer relies on this "list, then watch".

Read the files in this order:

    revision.py   how changes are numbered
    keyindex.py   the history of one key: a read at a revision, and compaction
    index.py      all keys in order
    store.py      index and values together, and their way to the disk (`backend`)
    ranges.py     a client's read
    txn.py        a client's put, delete and transaction; `swap` is a shortcut for the usual one
    watch.py      changes on their way to the watchers
"""
