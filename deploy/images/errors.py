"""The error of `hardway load`."""

from __future__ import annotations


class LoadError(Exception):
    """An image cannot be loaded for a reason that is not in the image; the message says why."""
