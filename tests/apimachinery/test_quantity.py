"""Quantities, compared with tables from Kubernetes and with exact arithmetic."""

from __future__ import annotations

from decimal import Decimal
from fractions import Fraction

import pytest
from hypothesis import given
from hypothesis import strategies as st

from apimachinery import quantity
from apimachinery.kinds.pods import KINDS
from apimachinery.schema.decode import decode


@pytest.mark.parametrize(
    ("text", "canonical"),
    [
        ("0", "0"),
        ("0n", "0"),
        ("-0", "0"),
        ("1", "1"),
        ("1.0", "1"),
        ("100m", "100m"),
        ("0.1", "100m"),
        ("1000m", "1"),
        ("1500m", "1500m"),
        ("1000", "1k"),
        ("12000000", "12M"),
        ("1.5G", "1500M"),
        ("1024", "1024"),
        ("1024Ki", "1Mi"),
        ("1.5Gi", "1536Mi"),
        ("0.5Gi", "512Mi"),
        ("0.5Ki", "512"),
        ("1Ei", "1Ei"),
        ("1e3", "1e3"),
        ("1E3", "1e3"),
        ("12e5", "1200e3"),
        ("-1.5k", "-1500"),
        ("0.0000000001", "1n"),
        (".5", "500m"),
        ("5.", "5"),
        ("+5", "5"),
        ("100000Gi", "100000Gi"),
        ("1u", "1u"),
        ("18446744073709551616", "18446744073709551616"),
        ("-100E", "-100E"),
        ("1000E", "1000E"),
        ("1e21", "1e21"),
        ("1e400", "10e399"),
        (f"{'9' * 200}.0000000001", f"{'9' * 200}000000001n"),
        (f"1.{'0' * 5000}1", "1000000001n"),
        ("8Ei", "9223372036854775807"),
        ("-9999999999999Ti", "-9223372036854775807"),
        ("1e-999999999", "1e-9"),
        ("0e999999999", "0"),
    ],
)
def test_canonical_form(text: str, canonical: str) -> None:
    assert quantity.canonical(text) == canonical
    assert quantity.canonical(canonical) == canonical


@pytest.mark.parametrize(
    "text", ["", "a", "1x", "1 Gi", "Gi", "1.2.3", "--1", "1KI", "1e", "0x1", ".", "1\n", "\u0661"]
)
def test_what_is_not_a_quantity(text: str) -> None:
    with pytest.raises(ValueError, match="quantities must match the regular expression"):
        quantity.parse(text)


@pytest.mark.parametrize(
    "text", ["1e1000", "-10e999", "1e999999", f"1e{'9' * 5000}", "1" * 1_000_000], ids=lambda text: text[:9]
)
def test_an_amount_beyond_the_limit_is_refused_before_any_arithmetic(text: str) -> None:
    with pytest.raises(ValueError, match="quantities must be less than 1e1000"):
        quantity.parse(text)


def test_large_amounts_are_exact_and_only_their_integers_saturate() -> None:
    large, one = quantity.parse("9e999"), quantity.parse("1n")
    assert large + one > large and large + one - large == one
    assert (large.value(), large.milli()) == (2**63 - 1, (2**63 - 1) * 1000)
    assert quantity.parse("-100E").value() == -(2**63 - 1)


def test_a_resource_list_rounds_a_large_amount_up_to_thousandths() -> None:
    (pod,) = KINDS
    overhead = {"a": f"{10**40 + 1}n", "b": f"{10**40 + 1}e-9", "c": "1n"}
    decoded, _ = decode(pod, {"apiVersion": "v1", "kind": "Pod", "spec": {"overhead": overhead}})
    assert decoded["spec"]["overhead"] == {"a": f"{10**34 + 1}m", "b": f"{10**34 + 1}e-3", "c": "1m"}


def test_numbers_are_quantities_too() -> None:
    assert quantity.canonical(2) == "2"
    assert quantity.canonical(0.5) == "500m"


def test_rounding_is_upwards() -> None:
    assert quantity.parse("1.0001").value() == 2
    assert quantity.parse("0.0001").milli() == 1
    assert quantity.parse("1500m").value() == 2
    assert quantity.parse("1500m").milli() == 1500


def test_order_and_equality_look_at_the_amount() -> None:
    assert quantity.parse("1Ki") == quantity.parse("1024")
    assert hash(quantity.parse("1Ki")) == hash(quantity.parse("1024"))
    assert quantity.parse("1k") < quantity.parse("1Ki")
    assert str(quantity.parse("1Gi") + quantity.parse("1G")) == "2073741824"
    assert str(quantity.parse("2Gi") - quantity.parse("1Gi")) == "1Gi"
    assert quantity.parse("1") != "1"


POWERS_OF_TEN = {"n": -9, "u": -6, "m": -3, "": 0, "k": 3, "M": 6, "G": 9}
SUFFIXES = {suffix: Fraction(10) ** power for suffix, power in POWERS_OF_TEN.items()}
SUFFIXES |= {"Ki": Fraction(2**10), "Mi": Fraction(2**20), "Gi": Fraction(2**30)}


@given(st.integers(-(10**6), 10**6), st.integers(0, 999), st.sampled_from(sorted(SUFFIXES)))
def test_no_digit_is_lost(whole: int, thousandths: int, suffix: str) -> None:
    text = f"{whole}.{thousandths:03d}{suffix}"
    sign = -1 if text.startswith("-") else 1
    exact = (Fraction(abs(whole)) + Fraction(thousandths, 1000)) * SUFFIXES[suffix]
    parsed = quantity.parse(text)
    nano = exact * 10**9
    rounded = Fraction(-(-nano.numerator // nano.denominator), 10**9) * sign
    assert Fraction(parsed.amount) == rounded
    assert quantity.parse(str(parsed)) == parsed
    assert quantity.canonical(str(parsed)) == str(parsed)


@given(st.integers(0, 2**62))
def test_binary_suffixes_are_the_largest_that_fit(amount: int) -> None:
    text = str(quantity.Quantity(Decimal(amount), quantity.BINARY))
    number = text.rstrip("KMGTPEi")
    if text != number and amount >= 1024:
        assert int(number) % 1024 or text.endswith("Ei")
    assert quantity.parse(text).amount == amount
