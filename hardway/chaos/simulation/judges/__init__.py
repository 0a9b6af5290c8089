"""Judges a simulated cluster by the promises of etcd and Kubernetes.

The judges watch etcd itself, so they see every change of every object, in one order.

history.py     the stored objects, their latest changes, and what the user asked for (pure)
rules/         what a change may do, and what the cluster must reach (pure)
verdicts.py    decides when a rule applies, and when the wait for it is over (pure)
responses.py   compares the API's responses with the history (pure)
informers.py   compares the daemons' caches with the history (pure)
restart.py     compares the cluster before and after a restart (pure)
etcdclients.py, apiclients.py   the judges' own clients
judges.py      the shell that runs all of this
"""
