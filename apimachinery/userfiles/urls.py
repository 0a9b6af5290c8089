"""Checks the addresses in a user's files and flags, so that a mistake is found before the first request."""

from urllib.parse import urlsplit


def is_host(text: str) -> bool:
    """Return True if the resolver and TLS accept the text as a host name or an address."""
    try:
        return text.isascii() and text.isprintable() and " " not in text and bool(text.encode("idna"))
    except UnicodeError:
        return False


def is_url(text: str) -> bool:
    """Return True for an http or https URL with a host, which can be sent as it is."""
    try:
        parts = urlsplit(text)
        has_port_zero = parts.port == 0
    except ValueError:
        return False
    is_plain = text.isascii() and text.isprintable() and " " not in text
    return (
        is_plain and parts.scheme in ("http", "https") and is_host(parts.hostname or "") and not has_port_zero
    )
