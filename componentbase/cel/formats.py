"""The string formats that a schema can use (kube-openapi's strfmt, and Kubernetes' names). Pure.

Dashes in a format's name are ignored. Unknown formats are not checked.
"""

from __future__ import annotations

import datetime
import ipaddress
import re
from collections.abc import Callable, Mapping
from email.utils import parseaddr

from apimachinery import meta
from componentbase.cel import regex, urls, values
from componentbase.cel.values import Duration

BASE64 = r"^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=|[A-Za-z0-9+/]{4})$"
HOST = (
    r"^([a-zA-Z0-9\p{S}\p{L}]((-?[a-zA-Z0-9\p{S}\p{L}]{0,62})?)|([a-zA-Z0-9\p{S}\p{L}]"
    r"(([a-zA-Z0-9-\p{S}\p{L}]{0,61}[a-zA-Z0-9\p{S}\p{L}])?)(\.)){1,}([a-zA-Z\p{L}]){2,63})$"
)
TIME = r"(?i)^([0-9]{2}):([0-9]{2}):([0-9]{2})(.[0-9]+)?(z|([+-][0-9]{2}:[0-9]{2}))$"
_BYTE = "(0|[1-9][0-9]?|1[0-9][0-9]|2[0-4][0-9]|25[0-5])"
_CARD = (
    r"^(?:4[0-9]{12}(?:[0-9]{3})?|5[1-5][0-9]{14}|(222[1-9]|22[3-9][0-9]|2[3-6][0-9]{2}|27[01][0-9]|2720)"
    r"[0-9]{12}|6(?:011|5[0-9][0-9])[0-9]{12}|3[47][0-9]{13}|3(?:0[0-5]|[68][0-9])[0-9]{11}|"
    r"(?:2131|1800|35[0-9]{3})[0-9]{11}|6[27][0-9]{14})$"
)
_MAC = r"^([0-9A-Fa-f]{2}([:-]))([0-9A-Fa-f]{2}[:-])*[0-9A-Fa-f]{2}$|^([0-9A-Fa-f]{4}\.)+[0-9A-Fa-f]{4}$"
_WORDS = {
    "ns": ("ns", "nano"),
    "us": ("us", "µs", "micro"),
    "ms": ("ms", "milli"),
    "s": ("s", "sec"),
    "m": ("m", "min"),
    "h": ("h", "hr", "hour"),
    "d": ("d", "day"),
    "w": ("w", "wk", "week"),
}
_LENGTHS = {"ns": 1, "us": 10**3, "ms": 10**6, "s": 10**9, "m": 60 * 10**9, "h": 3600 * 10**9}
_LENGTHS |= {"d": 24 * _LENGTHS["h"], "w": 7 * 24 * _LENGTHS["h"]}
_AMOUNT = re.compile(r"(\d+)\s*([A-Za-zµ]+)", re.ASCII)

Check = Callable[[str], bool]


def _matches(pattern: str) -> Check:
    return lambda text: regex.matches(text, pattern)


def _reads(parse: Callable[[str], object]) -> Check:
    def check(text: str) -> bool:
        try:
            parse(text)
        except ValueError:
            return False
        return True

    return check


def parse_duration(text: str) -> Duration:
    """Parse a Go duration, or amounts with unit names such as `1 day` or `2 weeks`. Raises ValueError."""
    try:
        return values.parse_duration(text)
    except ValueError:
        found = [(int(count), _unit(word.lower())) for count, word in _AMOUNT.findall(text)]
    if not any(length for _, length in found):
        raise ValueError(f"unable to parse {text} as duration")
    return Duration(sum(count * length for count, length in found))


def _unit(word: str) -> int:
    """The length of a unit in nanoseconds; 0 if it is unknown.

    The last name of each unit is a prefix: `min` also matches `minutes`. The others must match exactly.
    """
    for unit, (*exact, start) in _WORDS.items():
        if word in exact or word.startswith(start):
            return _LENGTHS[unit]
    return 0


def is_date(text: str) -> bool:
    return bool(re.fullmatch(r"\d{4}-\d\d-\d\d", text, re.ASCII)) and _reads(datetime.date.fromisoformat)(
        text
    )


def is_date_time(text: str) -> bool:
    day, _, time = text.lower().partition("t")
    if not is_date(day) or not regex.matches(time, TIME):
        return False
    return int(time[:2]) <= 23 and int(time[3:5]) <= 59 and int(time[6:8]) <= 59


def _without_zeros(text: str) -> str:
    """Remove leading zeros from the numbers of an IPv4 address."""
    return re.sub(r"(?<![0-9a-fA-F:])0+(?=\d+(?:\.|/|$))", "", text) if "." in text else text


def _is_ip(sign: str) -> Check:
    read = _reads(lambda text: ipaddress.ip_address(_without_zeros(text)))
    return lambda text: sign in text and "%" not in text and read(text)


def _is_cidr(text: str) -> bool:
    network, slash, bits = text.partition("/")
    read = _reads(lambda given: ipaddress.ip_interface(given))
    return bool(slash) and "%" not in text and bits.isdigit() and read(f"{_without_zeros(network)}/{bits}")


def _is_mac(text: str) -> bool:
    return regex.matches(text, _MAC) and len(re.sub("[^0-9A-Fa-f]", "", text)) in (12, 16, 40)


def _is_host(text: str) -> bool:
    short = all(len(label) <= 63 for label in text.split("."))
    return short and len(text) <= 255 and regex.matches(text, HOST)


def _is_email(text: str) -> bool:
    _, address = parseaddr(text) if "\n" not in text else ("", "")
    name, _, host = address.rpartition("@")
    return bool(name and host) and not re.search(r"\s|\.\.", address)


def _is_isbn(length: int) -> Check:
    def check(text: str) -> bool:
        digits = re.sub(r"[\s-]+", "", text)
        if length == 10 and re.fullmatch(r"[0-9]{9}[0-9X]", digits):
            return (
                sum((at + 1) * (10 if each == "X" else int(each)) for at, each in enumerate(digits)) % 11 == 0
            )
        if length == 13 and re.fullmatch(r"[0-9]{13}", digits):
            return sum(int(each) * (1, 3)[at % 2] for at, each in enumerate(digits)) % 10 == 0
        return False

    return check


def _is_card(text: str) -> bool:
    digits = re.sub("[^0-9]+", "", text)
    doubled = (int(each) * (1, 2)[at % 2] for at, each in enumerate(reversed(digits)))
    return regex.matches(digits, _CARD) and sum(each - 9 if each > 9 else each for each in doubled) % 10 == 0


def _uuid(version: str, variant: str) -> Check:
    digit = "[0-9a-f]"
    groups = (digit * 8, digit * 4, version + digit * 3, variant + digit * 3, digit * 12)
    return _matches(f"(?i)^{'-?'.join(groups)}$")


FORMATS: Mapping[str, Check] = {
    "bsonobjectid": _matches("^[0-9a-fA-F]{24}$"),
    "byte": _matches(BASE64),
    "cidr": _is_cidr,
    "creditcard": _is_card,
    "date": is_date,
    "datetime": is_date_time,
    "duration": _reads(parse_duration),
    "email": _is_email,
    "hexcolor": _matches("^#?([0-9a-fA-F]{3}|[0-9a-fA-F]{6})$"),
    "hostname": _is_host,
    "ipv4": _is_ip("."),
    "ipv6": _is_ip(":"),
    "isbn": lambda text: _is_isbn(10)(text) or _is_isbn(13)(text),
    "isbn10": _is_isbn(10),
    "isbn13": _is_isbn(13),
    "k8slongname": lambda text: not list(meta.dns1123_subdomain(text)),
    "k8sshortname": lambda text: not list(meta.dns1123_label(text)),
    "mac": _is_mac,
    "password": lambda text: True,
    "rgbcolor": _matches(rf"^rgb\(\s*{_BYTE}\s*,\s*{_BYTE}\s*,\s*{_BYTE}\s*\)$"),
    "ssn": _matches(r"^[0-9]{3}[- ]?[0-9]{2}[- ]?[0-9]{4}$"),
    "uri": _reads(urls.parse_request),
    "uuid": _uuid("[0-9a-f]", "[0-9a-f]"),
    "uuid3": _uuid("3", "[0-9a-f]"),
    "uuid4": _uuid("4", "[89ab]"),
    "uuid5": _uuid("5", "[89ab]"),
}


def check_for(name: str) -> Check | None:
    """The function that checks a format; None if the format is unknown."""
    return FORMATS.get(name.replace("-", ""))
