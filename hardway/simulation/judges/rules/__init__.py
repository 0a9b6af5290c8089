"""The guarantees of Kubernetes, written as pure functions. `catalogue.py` lists them all.

A safety rule receives one change and the history before it. If the rule applies to the change, it yields a
`Case`, followed by any problems. A case with an excuse ends the rule, so the code after it does not run.

A liveness rule receives the history and yields each object that has not reached its desired state.
`progress.py` defines which changes count as its cases.

The rules share no decision logic with the daemons that they check, because a bug in shared code would go
unnoticed.
"""
