"""The committed pictures of the labs are those that `docs/drawings` draws from today's cluster."""

from __future__ import annotations

from docs.drawings.pictures import FOLDER, draw_all


def test_the_pictures_are_up_to_date() -> None:
    found = {file.name: file.read_text() for file in FOLDER.iterdir()}
    drawn = draw_all()
    outdated = sorted(name for name in found.keys() | drawn.keys() if found.get(name) != drawn.get(name))
    assert outdated == [], "run `python -m docs.drawings`"
