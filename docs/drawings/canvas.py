"""Boxes, arrows and text as SVG, with the colours of all pictures.

A picture follows the reader's choice of light or dark. It brings its own background, so it stays readable
where a page and the browser disagree about that choice.
"""

from __future__ import annotations

from dataclasses import dataclass
from html import escape

Point = tuple[float, float]

WIDTH = 760
LINE_HEIGHT = 16

# The looks of a box or an arrow.
PRESENT = "present"
NEW = "new"  # what the picture is about
LATER = "later"  # not built yet
DOTTED = "dotted"  # a time line

STYLE = """\
svg { --paper: #fff; --ink: #1b1f24; --faint: #656d76; --edge: #8c959f; --host: #f3f5f7;
  --part: #dce8fb; --part-edge: #2c5db0; --new: #ffe1b3; --new-edge: #b85400 }
@media (prefers-color-scheme: dark) {
  svg { --paper: #14171c; --ink: #e8ecf1; --faint: #9aa4af; --edge: #6e7885; --host: #20252d;
    --part: #1d3355; --part-edge: #79a8f2; --new: #5c3506; --new-edge: #ffb04f }
}
text { fill: var(--ink) }
.paper { fill: var(--paper) }
.host { fill: var(--host); stroke: var(--edge) }
.part { fill: var(--part); stroke: var(--part-edge) }
.file { fill: var(--paper); stroke: var(--edge) }
.wire { fill: none; stroke: var(--ink); stroke-width: 1.3 }
.dotted { stroke-dasharray: 2 4; stroke: var(--edge) }
rect.new { fill: var(--new); stroke: var(--new-edge); stroke-width: 2.2 }
rect.host.new { fill: var(--host); stroke-width: 3 }
path.new { stroke: var(--new-edge); stroke-width: 2.2 }
rect.later { fill: none; stroke: var(--edge); stroke-dasharray: 3 4; opacity: .7 }
text.later, .note { fill: var(--faint) }
.title { font-weight: bold }
.note, .small { font-size: 12px }
.left { text-anchor: start }
.right { text-anchor: end }
#present path { fill: var(--ink) }
#new path { fill: var(--new-edge) }
"""
TIP = (
    '<marker id="{}" viewBox="0 0 10 10" refX="9" refY="5" markerWidth="9" markerHeight="9" '
    'markerUnits="userSpaceOnUse" orient="auto-start-reverse"><path d="M0 0L10 5L0 10z"/></marker>'
)


@dataclass(frozen=True)
class Box:
    """A rectangle, by its upper left corner."""

    x: float
    y: float
    width: float
    height: float

    @property
    def middle(self) -> Point:
        return self.x + self.width / 2, self.y + self.height / 2

    @property
    def top(self) -> Point:
        return self.middle[0], self.y

    @property
    def bottom(self) -> Point:
        return self.middle[0], self.y + self.height

    @property
    def left(self) -> Point:
        return self.x, self.middle[1]

    @property
    def right(self) -> Point:
        return self.x + self.width, self.middle[1]

    def inside(self, x: float, y: float, width: float, height: float) -> Box:
        """A box whose corner is measured from this one's."""
        return Box(self.x + x, self.y + y, width, height)


class Canvas:
    """One picture. Later elements cover earlier ones."""

    def __init__(self, title: str, height: int, font_size: int = 13) -> None:
        self._title, self._height, self._font_size = title, height, font_size
        self._elements: list[str] = []

    def text(self, at: Point, words: str, style: str = PRESENT) -> None:
        """One line. It is centred on `at`, unless its style has `left` or `right`."""
        x, y = at
        self._elements.append(
            f'<text class="{style}" x="{x:g}" y="{y + 4.5:g}">{escape(words, False)}</text>'
        )

    def rectangle(self, box: Box, style: str, radius: int = 5) -> None:
        place = f'x="{box.x:g}" y="{box.y:g}" width="{box.width:g}" height="{box.height:g}"'
        self._elements.append(f'<rect class="{style}" {place} rx="{radius}"/>')

    def host(self, box: Box, name: str, address: str = "", look: str = PRESENT) -> None:
        """A frame with a name in its upper left corner, and an address in the upper right one."""
        self.rectangle(box, f"host {look}", radius=8)
        self.text((box.x + 10, box.y + 15), name, f"title left {look}")
        if address:
            self.text((box.x + box.width - 10, box.y + 15), address, "note right")

    def part(self, box: Box, name: str, *notes: str, look: str = PRESENT) -> None:
        """A program, with smaller lines below its name."""
        self.rectangle(box, f"part {look}")
        self._lines(box, name, notes, look)

    def file(self, box: Box, name: str, *notes: str, look: str = PRESENT) -> None:
        """A thing that is no program: a file, a rule or an interface."""
        self.rectangle(box, f"file {look}", radius=0)
        self._lines(box, name, notes, look)

    def _lines(self, box: Box, name: str, notes: tuple[str, ...], look: str) -> None:
        x, y = box.middle
        y -= LINE_HEIGHT * len(notes) / 2
        self.text((x, y), name, look)
        for number, note in enumerate(notes, 1):
            self.text((x, y + LINE_HEIGHT * number), note, "note" if look == LATER else "small")

    def line(self, *points: Point, look: str = PRESENT) -> None:
        self._path(points, look, "")

    def arrow(self, *points: Point, look: str = PRESENT, both_ways: bool = False) -> None:
        ends = ("start", "end") if both_ways else ("end",)
        self._path(points, look, "".join(f' marker-{end}="url(#{look})"' for end in ends))

    def _path(self, points: tuple[Point, ...], look: str, tips: str) -> None:
        if look != LATER:  # wires between parts that do not exist would only clutter the picture
            way = "L".join(f"{x:g} {y:g}" for x, y in points)
            self._elements.append(f'<path class="wire {look}" d="M{way}"{tips}/>')

    def svg(self) -> str:
        size = f'viewBox="0 0 {WIDTH} {self._height}" width="{WIDTH}" height="{self._height}"'
        font = f'font-family="sans-serif" font-size="{self._font_size}" text-anchor="middle"'
        lines = [
            f'<svg xmlns="http://www.w3.org/2000/svg" {size} {font}>',
            "<!-- `python -m docs.drawings` writes this file. -->",
            f"<title>{escape(self._title, False)}</title>",
            f"<style>\n{STYLE}</style>",
            *(TIP.format(look) for look in (PRESENT, NEW)),
            f'<rect class="paper" width="{WIDTH}" height="{self._height}" rx="8"/>',
            *self._elements,
            "</svg>\n",
        ]
        return "\n".join(lines)


def look_at(step: int, added_in: int) -> str:
    """The look of a thing in the picture of `step`."""
    if added_in == step:
        return NEW
    return PRESENT if added_in < step else LATER
