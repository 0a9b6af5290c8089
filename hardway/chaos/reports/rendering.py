"""Fills in the HTML templates of the reports. Every value is escaped, unless a template has produced it."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import jinja2


@functools.cache
def _environment() -> jinja2.Environment:
    import jinja2  # a command that writes no report should not wait for this import

    return jinja2.Environment(
        loader=jinja2.PackageLoader("hardway.chaos.reports"),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )


def render(template: str, **values: object) -> str:
    """Return the markup of a file in `templates/`, which another template can include as a value."""
    from markupsafe import Markup

    return Markup(_environment().get_template(template).render(values))
