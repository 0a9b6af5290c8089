"""The judges, which check that a simulated cluster keeps the guarantees of etcd and Kubernetes.

The judges see every change to every object when it is committed, along with its writer (`../commits.py`).

history.py     the stored objects, and their latest changes (pure)
rules/         which changes are allowed, and which state the cluster must reach (pure)
verdicts.py    applies the rules, and decides when a liveness rule has timed out (pure)
delays.py      measures which daemons are delayed by a fault
raft.py        checks Raft's safety rules across the members (pure)
responses.py   compares the API's responses with the history (pure)
informers.py   compares the daemons' caches with the history (pure)
restart.py     compares the cluster before and after a restart (pure)
etcdclients.py, apiclients.py   the judges' own clients
judges.py      connects all of these to the running cluster
"""
