"""Kubernetes quantities: exact numbers with a suffix, and their canonical form (`resource.Quantity`).

There are three families of suffixes: binary SI (Ki ... Ei), decimal SI (n u m k M G T P E) and decimal
exponents (e3). A quantity keeps its family. The canonical form has no fraction, and the largest suffix that
allows this. As in Kubernetes, numbers are rounded up to a nano-unit, and only an amount with a binary suffix
is capped at 2^63-1. Kubernetes has no limit for other amounts. Ours must be below 1e1000, so that no input
makes arithmetic expensive.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from decimal import MAX_EMAX, ROUND_CEILING, ROUND_UP, Context, Decimal
from functools import total_ordering

from apimachinery.memo import remembered

FORMAT_ERROR = "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
MAX_DIGITS = 1000  # before the decimal point
RANGE_ERROR = f"quantities must be less than 1e{MAX_DIGITS}"
MAX_INT64 = 2**63 - 1
BINARY, DECIMAL, EXPONENT = "BinarySI", "DecimalSI", "DecimalExponent"

_PATTERN = re.compile(r"([+-]?)(\d*)(?:\.(\d*))?([eE][+-]?\d+|[KMGTPE]i|[numkMGTPE]?)", re.ASCII)
_DECIMAL_POWERS = {"n": -9, "u": -6, "m": -3, "": 0, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}
_DECIMAL_SUFFIXES = {power: suffix for suffix, power in _DECIMAL_POWERS.items()}
_BINARY_POWERS = {"Ki": 10, "Mi": 20, "Gi": 30, "Ti": 40, "Pi": 50, "Ei": 60}
_BINARY_SUFFIXES = ("", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei")
_NANO = Decimal("1e-9")
_MILLI = Decimal("1e-3")
_WIDE = Context(prec=MAX_DIGITS + 50, rounding=ROUND_UP, Emax=MAX_EMAX)  # sums are exact to a nano-unit
_MAXIMUM = Decimal(MAX_INT64)
_MAX_EXPONENT = Decimal(10**12)  # a larger exponent gives the same result, and Decimal may refuse it


@total_ordering
@dataclass(frozen=True, slots=True, eq=False)
class Quantity:
    """An exact amount and the suffix family for its text. Comparisons use only the amount."""

    amount: Decimal
    family: str = DECIMAL

    def value(self) -> int:
        """Return whole units, rounded up. The result saturates at 2^63-1, so it fits into 64 bits."""
        return int(_capped(self.amount).to_integral_value(ROUND_CEILING, _WIDE))

    def milli(self) -> int:
        """Return thousandths, rounded up. The result saturates at the same amount as `value`."""
        return int(_capped(self.amount).scaleb(3, _WIDE).to_integral_value(ROUND_CEILING, _WIDE))

    def rounded_to_milli(self) -> Quantity:
        """Return the quantity rounded up to thousandths."""
        return Quantity(self.amount.quantize(_MILLI, ROUND_CEILING, _WIDE), self.family)

    def __eq__(self, other: object) -> bool:
        return self.amount == other.amount if isinstance(other, Quantity) else NotImplemented

    def __lt__(self, other: Quantity) -> bool:
        return self.amount < other.amount

    def __hash__(self) -> int:
        return hash(self.amount)

    def __add__(self, other: Quantity) -> Quantity:
        family = other.family if self.amount == 0 else self.family
        return Quantity(_WIDE.add(self.amount, other.amount), family)

    def __sub__(self, other: Quantity) -> Quantity:
        family = other.family if self.amount == 0 else self.family
        return Quantity(_WIDE.subtract(self.amount, other.amount), family)

    def __str__(self) -> str:
        return _format(self)


ZERO = Quantity(Decimal(0))


def parse(text: str | int | float) -> Quantity:
    """Parse a quantity. Raises ValueError with Kubernetes' message if it is not valid."""
    return _parse(text if isinstance(text, str) else repr(text))


def canonical(text: str | int | float) -> str:
    """The canonical text of a quantity. Raises ValueError."""
    return _canonical(text if isinstance(text, str) else repr(text))


@remembered(8192)
def _canonical(text: str) -> str:
    return str(_parse(text))


@remembered(8192)
def _parse(text: str) -> Quantity:
    found = _PATTERN.fullmatch(text)
    if found is None or not (found[2] or found[3]):
        raise ValueError(FORMAT_ERROR)
    sign, whole, fraction, suffix = found[1], found[2] or "0", found[3] or "", found[4]
    number = Decimal(f"{sign}{whole}.{fraction or '0'}")
    if suffix in _BINARY_POWERS:
        amount, family = _capped(_WIDE.multiply(number, 2 ** _BINARY_POWERS[suffix])), BINARY
    elif suffix in _DECIMAL_POWERS:
        amount, family = number.scaleb(_DECIMAL_POWERS[suffix], _WIDE), DECIMAL
    else:
        power = max(-_MAX_EXPONENT, min(Decimal(suffix[1:]), _MAX_EXPONENT))
        amount, family = number.scaleb(power, _WIDE), EXPONENT
    if not amount or amount.adjusted() < MAX_DIGITS:
        amount = amount.quantize(_NANO, ROUND_UP, _WIDE)
    if amount.adjusted() >= MAX_DIGITS:
        raise ValueError(RANGE_ERROR)
    return Quantity(amount, family)


def _capped(amount: Decimal) -> Decimal:
    """Limit an amount to 2^63-1, in both directions."""
    return _MAXIMUM.copy_sign(amount) if amount.copy_abs() > _MAXIMUM else amount


def _format(quantity: Quantity) -> str:
    amount = quantity.amount
    if amount == 0:
        return "0"
    whole = amount == amount.to_integral_value()
    if quantity.family == BINARY and whole and abs(amount) >= 1024:
        return _format_binary(int(amount))
    nano = int(amount.scaleb(9, _WIDE))
    power = -9
    # Go's canonical form removes factors of 1000 as long as no digit is lost. The last suffix is E.
    while (power < 18 or quantity.family == EXPONENT) and nano % 1000 == 0:
        nano //= 1000
        power += 3
    if quantity.family == EXPONENT:
        return f"{nano}e{power}" if power else str(nano)
    return f"{nano}{_DECIMAL_SUFFIXES[power]}"


def _format_binary(value: int) -> str:
    step = 0
    while step < len(_BINARY_SUFFIXES) - 1 and value % 1024 == 0:
        value //= 1024
        step += 1
    return f"{value}{_BINARY_SUFFIXES[step]}"
