"""Defines the errors that building and loading images can raise."""

from __future__ import annotations

from deploy import ExpectedError


class LoadError(ExpectedError):
    """An image cannot be loaded, for a reason other than its content. The message gives the cause."""


class ImageError(ExpectedError):
    """An image cannot be built. The message says what is missing."""
