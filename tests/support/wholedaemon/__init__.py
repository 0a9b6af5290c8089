"""Runs a daemon's `main` in the test's process, to check what its flags do.

A test gives a flag a value that differs from the default, and looks for the effect from outside: in the
requests to the API, at the daemon's ports, in its files or in its log. So it fails if a flag is not passed
on, and it does not depend on the names of the daemon's parameters.

`daemon` runs the daemon, `api` is the API server that it sees, `files` has its certificates and kubeconfigs,
`clients` reaches its ports, and `shared` checks the flags that several daemons have.
"""
