"""Runs every `hardway` command beside things that it must not touch, and compares them before and after.

`scene` builds those things, `observation` reads their state, and `declarations` lists the commands with what
each may change. A new command needs a line there. A run takes a sample of the list's slices, and
`HARDWAY_LONG=1 pytest tests/e2e/test_bystanders.py -k root-backup` runs a chosen one.
"""
