"""Bearer tokens that do not belong to service accounts: those in a file, and bootstrap tokens.

New nodes request a certificate with a bootstrap token (KEP-130, `--enable-bootstrap-token-auth`).
"""

from __future__ import annotations

import base64
import hmac
import io
import re
from collections.abc import Callable, Mapping
from pathlib import Path

from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.userfiles.nodes import decoded
from apiserver.request.user import User, authenticated

Find = Callable[[str, str, str], Object | None]  # resource, namespace, name

BOOTSTRAP_TOKEN = re.compile(r"([a-z0-9]{6})\.([a-z0-9]{16})")
BOOTSTRAPPERS = "system:bootstrappers"
EXTRA_GROUP = re.compile(r"system:bootstrappers:[a-z0-9:-]{0,255}[a-z0-9]")
SECRET_TYPE = "bootstrap.kubernetes.io/token"  # noqa: S105 - the type, not a secret


class TokenFileError(ValueError):
    """The error for an invalid token file. The text names the line."""


class BootstrapTokens:
    """The verifier for bootstrap tokens, which are in Secrets in kube-system.
    `find` reads the watch cache.
    """

    def __init__(self, find: Find, now: Callable[[], float]) -> None:
        self._find = find
        self._now = now

    def user(self, token: str) -> User | None:
        parts = BOOTSTRAP_TOKEN.fullmatch(token)
        secret = self._find("secrets", "kube-system", f"bootstrap-token-{parts[1]}") if parts else None
        if parts is None or secret is None or secret.get("type") != SECRET_TYPE or o.is_terminating(secret):
            return None
        data = {key: _text(value) for key, value in (secret.get("data") or {}).items()}
        held = data.get("token-secret", "")
        if not hmac.compare_digest(held.encode(), parts[2].encode()) or data.get("token-id") != parts[1]:
            return None
        if data.get("usage-bootstrap-authentication") != "true" or self._expired(data):
            return None
        extra = [group for group in data.get("auth-extra-groups", "").split(",") if group]
        if not all(map(EXTRA_GROUP.fullmatch, extra)):
            return None
        groups = (BOOTSTRAPPERS, *sorted(set(extra)))
        return authenticated(User(f"system:bootstrap:{parts[1]}", groups))

    def _expired(self, data: Mapping[str, str]) -> bool:
        text = data.get("expiration", "")
        try:
            return bool(text) and o.parse_time(text) <= self._now()
        except ValueError:
            return True


def _text(value: str) -> str:
    try:
        return base64.b64decode(value).decode()
    except ValueError:
        return ""


def load(path: str) -> Mapping[str, User]:
    """The users by token. Each line is `token,user,uid,"group1,group2"`.
    Raises TokenFileError and OSError.
    """
    import csv

    found: dict[str, User] = {}
    text = io.StringIO(decoded(Path(path).read_bytes()), newline="")
    # Without `strict`, a quote that is never closed would turn all later lines into groups of one user.
    rows = csv.reader(text, skipinitialspace=True, strict=True)
    try:
        for row in filter(None, rows):
            if len(row) < 3 or not row[0]:
                raise TokenFileError(f"{path}: line {rows.line_num} must hold a token, a user and a uid")
            groups = tuple(row[3].split(",")) if len(row) > 3 and row[3] else ()
            found[row[0]] = authenticated(User(row[1], groups, row[2]))
    except csv.Error as error:
        raise TokenFileError(f"{path}: line {rows.line_num}: check the quotes: {error}") from None
    return found
