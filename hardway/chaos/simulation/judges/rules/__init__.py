"""The promises of Kubernetes as pure functions. `catalogue.py` lists them all.

A safety rule gets one change and the history before it, and yields what is wrong with the change.
A liveness rule gets the history, and yields each object that is not yet as it should be.

The rules share no code with the daemons that they judge: a fault there would be in the judge too.
"""
