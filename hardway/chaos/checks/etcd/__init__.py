"""Checks whether etcd kept its guarantees. Pure functions take a history and return its violations.

During faults, a test cannot know the correct response in advance, because requests overlap and some time out.
The clients therefore only record their requests and responses. Afterwards the checker determines whether a
single correct server could have sent all those responses, with each request taking effect at one moment
between its start and its end. Such a history is *linearizable*.

Read the files in this order:

    history.py      the clients' recorded calls, watches and leases, etcd's log, and their JSON format
    model.py        the reference model, which computes a request's effect on a state
    replay.py       the state after each revision
    seen.py         which revision the clients had seen at each time
    revisions.py    the linearizability check, which uses revisions and scales to any history length
    attribution.py  the causes of the changes that no response explains
    watches.py      the watch guarantees: ordered, unique, atomic, reliable, resumable, bookmarks
    leases.py       the lease guarantees: no lease expires early, and its keys are deleted with it
    checks.py       runs all checks on one history

This corresponds to the packages `model` and `validate` in etcd's tests/robustness.
"""
