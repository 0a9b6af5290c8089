"""Sends the same writes of built-in kinds to our API server and to the real one, and compares the responses.

    python -m tests.real.writes --seed 7 --only 'Job|Service'

The writes have two sources. `tables.py` collects the rows of the validation tables in tests/apiserver/kinds.
`stories.py` generates the life of an object: it takes one from `objects.yaml`, and changes fields that
`mutations.py` picks from the schema, to values from `values.py`.

`server.py` sends a write, and `compare.py` says what counts as a difference. Each one must be listed in
`accepted.yaml`. If the real server is older than ours, ours emulates its version. That covers only feature
gates, so check a new difference against the source of our version, and list it in `older.yaml`.
"""
