"""The errors of building and loading images."""

from __future__ import annotations


class LoadError(Exception):
    """An image cannot be loaded for a reason that is not in the image; the message says why."""


class ImageError(Exception):
    """An image cannot be built; the message says what is missing."""
