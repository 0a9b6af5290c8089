"""The plugin `loadbalance`: the addresses of a name come in a new order in each response.

Most clients take the first one. Addresses of one type have one size, so they change places in the packed
message, and nothing else moves.
"""

from __future__ import annotations

import random
import struct

from clusterdns.cache import after_name

_HEADER = 12
_ADDRESS_SIZES = {1: 4, 28: 16}  # by type: A and AAAA

Places = list[list[slice]]
"""For each set of records with the same name and type, the places of its addresses in a message."""


def places_of_addresses(response: bytes) -> Places:
    """Find the addresses of each name that has several answers. A malformed message has none."""
    by_set: dict[tuple[bytes, int], list[slice]] = {}
    try:
        questions, answers = struct.unpack_from(">2H", response, 4)
        if answers < 2:
            return []
        position = _HEADER
        for _ in range(questions):
            position = after_name(response, position) + 4
        for _ in range(answers):
            end_of_name = after_name(response, position)
            name = response[position:end_of_name]
            kind, _, _, size = struct.unpack_from(">HHIH", response, end_of_name)
            position = end_of_name + 10 + size
            if _ADDRESS_SIZES.get(kind) == size and position <= len(response):
                by_set.setdefault((name, kind), []).append(slice(position - size, position))
    except struct.error, IndexError:
        return []
    return [places for places in by_set.values() if len(places) > 1]


def shuffled(response: bytes, sets: Places) -> bytes:
    """The response with the addresses at these places in a random order."""
    message = bytearray(response)
    for places in sets:
        order = places.copy()
        random.shuffle(order)
        for target, source in zip(places, order, strict=True):
            message[target] = response[source]
    return bytes(message)
