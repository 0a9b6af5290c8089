"""Runs the macros over lists and maps.

For `all` and `exists`, an error in one item counts only if no other item decides the result.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from componentbase.cel.frame import CHECK, COST, Frame, Run, check_limits
from componentbase.cel.functions import Failed
from componentbase.cel.operators import kind_of

# The cost of each iteration in cel-go, besides the test. There, loops consist of calls.
_STEPS = {"all": 3, "exists": 4, "exists_one": 1, "map": 12, "transformMap": 3, "transformMapEntry": 2}
Items = Callable[[Frame], Iterable[Any]]


def looped(macro: str, over: Run, places: Sequence[int], parts: Sequence[Run | None]) -> Run:
    """The function that runs a loop. It stores the current item in `places` of the frame.

    `parts` are the test and the expression for the result.
    """
    items: Items = _held(over)
    if len(places) == 2:
        items, parts = _pairs(over), [part and _unpacked(part, *places) for part in parts]
    test, place, cost = parts[0], places[0], _STEPS[macro]
    if macro in ("all", "exists"):
        return _quantified(items, place, cost, test, stop=macro == "exists")
    if macro == "exists_one":
        return _single(items, place, cost, test)
    if macro == "map":
        return _listed(items, place, cost, test, parts[1])
    return _mapped(items, place, cost, test, parts[1], whole=macro == "transformMapEntry")


def _held(over: Run) -> Items:
    """Iterate over the items of a list or the keys of a map."""

    def items(frame: Frame) -> Iterable[Any]:
        held = over(frame)
        if not isinstance(held, (list, dict)):
            raise Failed(f"got 'types.{kind_of(held).kind.title()}', expected iterable type")
        return held

    return items


def _pairs(over: Run) -> Items:
    """Iterate over indices and items of a list, or keys and values of a map."""

    def items(frame: Frame) -> Iterable[Any]:
        held = over(frame)
        if not isinstance(held, (list, dict)):
            raise Failed("no such overload")
        return enumerate(held) if isinstance(held, list) else held.items()

    return items


def _unpacked(part: Run, first: int, second: int) -> Run:
    """Wrap a part that uses two variables. The loop stores both as a pair in the variable `first`."""

    def run(frame: Frame) -> Any:
        pair = frame[first]
        frame[first], frame[second] = pair
        try:
            return part(frame)
        finally:
            frame[first] = pair

    return run


def _holds(test: Run | None, frame: Frame) -> bool:
    found: Any = test is None or test(frame)
    if type(found) is not bool:
        raise Failed("no such overload")
    return bool(found)


def _quantified(items: Items, place: int, cost: int, test: Run | None, *, stop: bool) -> Run:
    assert test is not None

    def run(frame: Frame) -> Any:
        wrong: Failed | None = None
        for item in items(frame):
            frame[COST] += cost
            if frame[COST] > frame[CHECK]:
                check_limits(frame)
            frame[place] = item
            try:
                found = test(frame)
                if found is stop:
                    return stop
                if type(found) is not bool:
                    raise Failed("no such overload")
            except Failed as error:
                wrong = wrong or error
        if wrong:
            raise wrong
        return not stop

    return run


def _passing(items: Items, place: int, cost: int, test: Run | None) -> Items:
    """Iterate over the items that pass the test. The current item is in the frame."""

    def passing(frame: Frame) -> Iterable[Any]:
        for item in items(frame):
            frame[COST] += cost
            if frame[COST] > frame[CHECK]:
                check_limits(frame)
            frame[place] = item
            if _holds(test, frame):
                yield item

    return passing


def _single(items: Items, place: int, cost: int, test: Run | None) -> Run:
    passing = _passing(items, place, cost, test)
    return lambda frame: sum(1 for _ in passing(frame)) == 1


def _listed(items: Items, place: int, cost: int, test: Run | None, made: Run | None) -> Run:
    assert made is not None
    passing = _passing(items, place, cost, test)
    return lambda frame: [made(frame) for _ in passing(frame)]


def _mapped(items: Items, place: int, cost: int, test: Run | None, made: Run | None, *, whole: bool) -> Run:
    """Create a map. With `whole`, each item results in a map; otherwise in a value for its key."""
    assert made is not None
    passing = _passing(items, place, cost, test)

    def run(frame: Frame) -> dict[Any, Any]:
        out: dict[Any, Any] = {}
        for key, _ in passing(frame):
            found = made(frame)
            if whole and not isinstance(found, dict):
                raise Failed("no such overload")
            for name, value in found.items() if whole else ((key, found),):
                if name in out:
                    raise Failed(f"insert failed: key {name} already exists")
                out[name] = value
        return out

    return run
