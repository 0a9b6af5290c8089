"""Decodes the text files of users."""

from __future__ import annotations

import json


def decoded(content: bytes) -> str:
    """The text of a file in UTF-8, UTF-16 or UTF-32. Invalid bytes become U+FFFD."""
    return content.decode(json.detect_encoding(content), errors="replace").rstrip("\x1a")
