"""Verifies the certificates of peers as Go does, where the ssl module cannot be told to.

OpenSSL refuses a certificate whose Netscape type or key usage does not fit its use. Go checks only the
extended key usage. `check_usage_as_go` installs a callback that withdraws this one objection.

kube-apiserver requests a client certificate, but does not let TLS reject it. A client with a wrong
certificate completes the handshake and gets a 401 with the reason. The ssl module has no such mode.
OpenSSL has one: a callback that replaces its verification. The callback here runs OpenSSL's own
verification, records the result, and lets the handshake go on. It is installed through ctypes, in the
libssl that the ssl module uses.

Go's servers also name their client CAs in the handshake, so that a client with several certificates can
choose. `name_client_cas` does that.

The verification must fail closed. A certificate counts as verified only while its digest is in the list of
accepted ones. That holds for resumed sessions too. An error inside the callback fails the handshake.

OpenSSL keeps bare pointers to the callbacks, so none may be freed while a context has it. Those that all
contexts share are made once, at import. A cache would not do: two threads can each fill it, and one result is
lost.
"""

from __future__ import annotations

import _ssl
import ctypes
import functools
import hashlib
import logging
import ssl
import threading
from collections import OrderedDict
from collections.abc import Callable, Iterable
from typing import Any

log = logging.getLogger(__name__)

_REMEMBERED = 4096

# OpenSSL's constants: X509_V_ERR_INVALID_PURPOSE, the bits XKU_*, and the bits SSL_VERIFY_*.
_INVALID_PURPOSE = 26
_SERVER_AUTH, _CLIENT_AUTH, _ANY_USAGE = 0x1, 0x2, 0x100
_VERIFY_MODES = {ssl.CERT_OPTIONAL: 1, ssl.CERT_REQUIRED: 3}

_Callback = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)
_ErrorCallback = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_int, ctypes.c_void_p)


def _failing_closed(callback: Callable[[int, int], int]) -> Callable[[int, int], int]:
    """After an exception, ctypes would give C an undefined value, which may mean "verified"."""

    def guarded(first: int, second: int) -> int:
        try:
            return callback(first, second)
        except BaseException:
            log.exception("a certificate could not be verified")
            return 0

    return guarded


class _PySSLContext(ctypes.Structure):
    """The beginning of CPython's SSLContext object: reference count, type, SSL_CTX pointer."""

    _fields_ = (
        ("reference_count", ctypes.c_ssize_t),
        ("type", ctypes.c_void_p),
        ("ctx", ctypes.c_void_p),
    )


class LenientContext(ssl.SSLContext):
    """A server context that accepts any client certificate in the handshake; see `lenient`."""

    verifier: PeerVerifier | None = None


class PeerVerifier:
    """Accepted client certificates, and the reasons why OpenSSL refused others."""

    def __init__(self, library: ctypes.CDLL) -> None:
        self._library = library
        self._accepted: OrderedDict[bytes, None] = OrderedDict()
        self._reasons: OrderedDict[bytes, str] = OrderedDict()
        self._lock = threading.Lock()  # handshakes of one context may run in several threads
        # C code keeps a bare pointer to the callback, so it must live as long as the context.
        self.callback = _Callback(_failing_closed(self._verify))

    def reason(self, der: bytes) -> str:
        """The reason why this certificate must not be trusted; "" if it was verified."""
        digest = hashlib.sha256(der).digest()
        if digest in self._accepted:
            return ""
        return self._reasons.get(digest, "certificate was not verified")

    def _verify(self, store_context: int, _: int) -> int:
        accepted = self._library.X509_verify_cert(store_context) == 1
        digest = hashlib.sha256(self._leaf(store_context)).digest()
        code = self._library.X509_STORE_CTX_get_error(store_context)
        with self._lock:
            if accepted:
                _remember(self._accepted, digest, None)
            else:
                self._accepted.pop(digest, None)
                _remember(self._reasons, digest, self._library.X509_verify_cert_error_string(code).decode())
        return 1

    def _leaf(self, store_context: int) -> bytes:
        """The client's own certificate, in DER."""
        certificate = self._library.X509_STORE_CTX_get0_cert(store_context)
        size = self._library.i2d_X509(certificate, None)
        if size <= 0:
            raise ValueError("the certificate cannot be encoded")
        buffer = ctypes.create_string_buffer(size)
        cursor = ctypes.c_char_p(ctypes.addressof(buffer))
        self._library.i2d_X509(certificate, ctypes.byref(cursor))
        return buffer.raw


def _remember(cache: OrderedDict[bytes, Any], digest: bytes, value: Any) -> None:
    cache[digest] = value
    cache.move_to_end(digest)
    if len(cache) > _REMEMBERED:
        cache.popitem(last=False)


@functools.cache
def _openssl() -> ctypes.CDLL | None:
    """The OpenSSL library of the ssl module; None if it cannot be loaded (linked statically)."""
    try:
        library = ctypes.CDLL(_ssl.__file__)
        signatures: dict[str, tuple[Any, list[Any]]] = {
            "SSL_CTX_set_cert_verify_callback": (None, [ctypes.c_void_p, _Callback, ctypes.c_void_p]),
            "SSL_CTX_get_verify_mode": (ctypes.c_int, [ctypes.c_void_p]),
            "SSL_CTX_get_cert_store": (ctypes.c_void_p, [ctypes.c_void_p]),
            "SSL_CTX_add_client_CA": (ctypes.c_int, [ctypes.c_void_p, ctypes.c_void_p]),
            "X509_STORE_set_verify_cb": (None, [ctypes.c_void_p, _ErrorCallback]),
            "X509_STORE_CTX_get_error_depth": (ctypes.c_int, [ctypes.c_void_p]),
            "X509_STORE_CTX_set_error": (None, [ctypes.c_void_p, ctypes.c_int]),
            "X509_get_extended_key_usage": (ctypes.c_uint32, [ctypes.c_void_p]),
            "X509_verify_cert": (ctypes.c_int, [ctypes.c_void_p]),
            "X509_STORE_CTX_get_error": (ctypes.c_int, [ctypes.c_void_p]),
            "X509_STORE_CTX_get0_cert": (ctypes.c_void_p, [ctypes.c_void_p]),
            "X509_verify_cert_error_string": (ctypes.c_char_p, [ctypes.c_long]),
            "X509_free": (None, [ctypes.c_void_p]),
            "d2i_X509": (ctypes.c_void_p, [ctypes.c_void_p, ctypes.c_void_p, ctypes.c_long]),
            "i2d_X509": (ctypes.c_int, [ctypes.c_void_p, ctypes.c_void_p]),
        }
        for name, (result, arguments) in signatures.items():
            function = getattr(library, name)
            function.restype = result
            function.argtypes = arguments
    except OSError, AttributeError:
        return None
    return library


def _address(library: ctypes.CDLL, context: ssl.SSLContext) -> int | None:
    """The SSL_CTX of a context that verifies peers; None if it cannot be found."""
    address: int | None = _PySSLContext.from_address(id(context)).ctx
    # The mode was set through the ssl module. Reading it back proves that the pointer is right.
    if address and library.SSL_CTX_get_verify_mode(address) == _VERIFY_MODES[context.verify_mode]:
        return address
    return None


def obstacle() -> str:
    """Return the reason why this build of Python cannot verify certificates as Go does, or "" if it can."""
    library, context = _openssl(), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if library is None or not _address(library, context):
        return "it hides OpenSSL's functions, so the API server would drop some clients instead of answering"
    return ""


def _usage_callback(usage: int) -> Any:
    def decide(passed: int, store_context: int) -> int:
        library = _openssl()
        if passed or library is None:
            return passed
        error = library.X509_STORE_CTX_get_error(store_context)
        if error != _INVALID_PURPOSE or library.X509_STORE_CTX_get_error_depth(store_context) != 0:
            return 0
        # Without the extension all bits are set.
        usages = library.X509_get_extended_key_usage(library.X509_STORE_CTX_get0_cert(store_context))
        if not usages & (usage | _ANY_USAGE):
            return 0
        library.X509_STORE_CTX_set_error(store_context, 0)
        return 1

    return _ErrorCallback(_failing_closed(decide))


_USAGE_CALLBACKS = {usage: _usage_callback(usage) for usage in (_SERVER_AUTH, _CLIENT_AUTH)}


def check_usage_as_go(context: ssl.SSLContext) -> None:
    """Let the extended key usage alone decide what a peer's certificate is good for.

    If OpenSSL cannot be reached, its stricter rule stays.
    """
    library = _openssl()
    if library is not None and (address := _address(library, context)):
        usage = _CLIENT_AUTH if context.protocol == ssl.PROTOCOL_TLS_SERVER else _SERVER_AUTH
        store = library.SSL_CTX_get_cert_store(address)
        library.X509_STORE_set_verify_cb(store, _USAGE_CALLBACKS[usage])


def name_client_cas(context: ssl.SSLContext, authorities: Iterable[bytes]) -> None:
    """Send the subjects of these certificates (DER) with each request for a client certificate.

    They are only a hint. If OpenSSL cannot be reached, a client is told no names, and may send any.
    """
    library = _openssl()
    if library is None or not (address := _address(library, context)):
        return
    for der in authorities:
        cursor = ctypes.c_char_p(der)
        certificate = library.d2i_X509(None, ctypes.byref(cursor), len(der))
        if certificate:
            library.SSL_CTX_add_client_CA(address, certificate)  # copies the subject
            library.X509_free(certificate)


def lenient(context: LenientContext) -> bool:
    """Let handshakes of `context` continue with certificates that do not verify. True if that is possible.

    If not, the context verifies as usual, and a wrong certificate fails the handshake.
    """
    library = _openssl()
    if library is None or not (address := _address(library, context)):
        log.warning("this Python does not allow reporting wrong client certificates: they fail the handshake")
        return False
    context.num_tickets = 0
    context.options |= ssl.OP_NO_TICKET
    context.verifier = context.verifier or PeerVerifier(library)
    library.SSL_CTX_set_cert_verify_callback(address, context.verifier.callback, None)
    return True
