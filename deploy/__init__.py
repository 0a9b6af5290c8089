"""Brings clusters up and takes them down."""

from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
"""The folder that contains all of Hardway's packages, in a checkout or in an installation."""
UMASK = 0o022
"""The umask that hosts and their daemons inherit.

If they inherited a umask of 077 from the caller, only root could read their files in a container. Keys and
the folders that contain keys have their modes set explicitly.
"""
TOPOLOGY_HEADER = b"# Written by `hardway`"
"""The beginning of every topology file that a command has saved."""


class ExpectedError(Exception):
    """A problem that the user can fix. Commands print its message without a traceback."""
