"""The checks of `hardway why` that need real connections. Only the CLI runs them, through `hosts.py`.

Each check takes an observation and a function that attempts more connections, so it does no I/O itself.
"""
