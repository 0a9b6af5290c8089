"""Random messages of any form that etcd's protobuf allows.

They have unknown enum values, extreme numbers, keys of every length, unknown fields and nested messages.
Keys, names and leases come from small sets, so that requests affect each other. Some have values that no real
client sends.
"""

from __future__ import annotations

import random
from collections.abc import Collection
from typing import Any

from google.protobuf.descriptor import Descriptor, FieldDescriptor

from etcdlite.mvcc import wire

_KEYS = (b"", b"\0", b"a", b"a\0", b"b", b"c", b"\xff", b"\xff\xff", b"k" * 511, b"k" * 512, b"k" * 40_000)
_KEY_WEIGHTS = (1, 3, 9, 5, 9, 9, 3, 2, 1, 1, 0.1)
_NAMES = ("", "root", "u", "v", "w\N{SNOWMAN}", "n" * 511, "n" * 512, "n" * 600, "n" * 33_000)
_NAME_WEIGHTS = (1, 9, 9, 9, 3, 1, 1, 1, 0.1)
_SUCCESS, _REQUEST_TXN = 2, 4  # fields of TxnRequest and RequestOp
_SMALL = (0, 1, 2, 3, 5, 9)
_ODD_SIGNED = (-1, -2, -(1 << 31), (1 << 31) - 1, (1 << 62), (1 << 63) - 1, -(1 << 63), 9_000_000_000)
_ODD_ENUMS = (-1, 4, 99, 256, (1 << 31) - 1, -(1 << 31))


class Messages:
    """`fill` sets the fields of a message at random. `odd` is the probability of an extreme value.

    Enums whose names are in `closed` get only known numbers. Fields in `unset` are left out.
    """

    def __init__(
        self, rng: random.Random, odd: float = 0.05, closed: Collection[str] = (), unset: Collection[str] = ()
    ) -> None:
        self._rng, self._odd, self._closed, self._unset = rng, odd, closed, unset

    def fill(self, message: Any, depth: int = 4) -> Any:
        """Fill a message and return it. Messages are nested at most `depth` levels deep."""
        descriptor: Descriptor = message.DESCRIPTOR
        chosen = {oneof.name: self._rng.choice(oneof.fields) for oneof in descriptor.oneofs}
        for field in descriptor.fields:
            oneof = field.containing_oneof
            if oneof is not None:
                if chosen[oneof.name] is field and self._rng.random() < 0.95:
                    self._set(message, field, depth)
            elif self._rng.random() < 0.45 and field.name not in self._unset:
                self._set(message, field, depth)
        if self._rng.random() < self._odd / 5:
            message.MergeFromString(self._unknown())
        return message

    def _set(self, message: Any, field: FieldDescriptor, depth: int) -> None:
        if field.message_type is not None:
            if depth == 0:
                return
            if field.is_repeated:
                for _ in range(self._rng.choice((0, 1, 1, 2, 3))):
                    self.fill(getattr(message, field.name).add(), depth - 1)
            else:
                getattr(message, field.name).SetInParent()
                self.fill(getattr(message, field.name), depth - 1)
        elif field.is_repeated:
            getattr(message, field.name).extend(self._value(field) for _ in range(self._rng.randrange(3)))
        else:
            setattr(message, field.name, self._value(field))

    def _value(self, field: FieldDescriptor) -> Any:
        rng, odd = self._rng, self._rng.random() < self._odd
        match field.type:
            case FieldDescriptor.TYPE_BOOL:
                return rng.random() < 0.3
            case FieldDescriptor.TYPE_ENUM:
                assert field.enum_type is not None
                odd = odd and field.name not in self._closed
                return rng.choice(_ODD_ENUMS) if odd else rng.choice(field.enum_type.values).number
            case FieldDescriptor.TYPE_STRING:
                return rng.choices(_NAMES, _NAME_WEIGHTS)[0]
            case FieldDescriptor.TYPE_BYTES:
                return rng.choices(_KEYS, _KEY_WEIGHTS)[0]
            case FieldDescriptor.TYPE_UINT64:
                return rng.choice(_ODD_SIGNED) % (1 << 64) if odd else rng.choice(_SMALL)
            case FieldDescriptor.TYPE_INT32 | FieldDescriptor.TYPE_UINT32:
                return rng.choice(_SMALL)
        return rng.choice(_ODD_SIGNED) if odd else rng.choice(_SMALL)

    def _unknown(self) -> bytes:
        """A field that no version has, alone or inside groups of the greatest allowed depth."""
        depth = self._rng.choice((0, 1, 60, 95))
        return b"\xa3\x3f" * depth + b"\xa8\x3f\x07" + b"\xa4\x3f" * depth


def nested(transaction: bytes, depth: int) -> bytes:
    """An encoded TxnRequest inside `depth` others. The protobuf library could not build it."""
    for _ in range(depth):
        transaction = wire.chunk(_SUCCESS, wire.chunk(_REQUEST_TXN, transaction))
    return transaction
