"""The promises of Kubernetes as pure functions. `catalogue.py` lists them all.

A safety rule gets one change and the history before it. If the change concerns it, it yields a `Case`, and
then what is wrong with the change. A case with an excuse ends the rule: the lines after it do not run.

A liveness rule gets the history, and yields each object that is not yet as it should be. `progress.py`
says which changes are its cases.

The rules share no decisions with the daemons that they judge: a fault there would be in the judge too.
"""
