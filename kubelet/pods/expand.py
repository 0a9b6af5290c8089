"""Expands `$(NAME)` in commands, arguments and environment values, as Kubernetes does.

`$$` becomes `$`, so `$$(NAME)` results in `$(NAME)`. A reference to an unknown variable stays unchanged.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

_REFERENCE = re.compile(r"\$(?:\$|\(([^)]*)\))")


def expand(text: str, variables: Mapping[str, str]) -> str:
    def value(match: re.Match[str]) -> str:
        if match.group(0) == "$$":
            return "$"
        return variables.get(match.group(1), match.group(0))

    return _REFERENCE.sub(value, text)


def references(text: str) -> list[str]:
    """The names of the variables that a text refers to."""
    return [match[1] for match in _REFERENCE.finditer(text) if match[1] is not None]
