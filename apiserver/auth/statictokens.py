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
from apimachinery.userfiles.text import decoded
from apiserver.auth.tokens import refusal_log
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
        self._log_refusal = refusal_log()

    def user(self, token: str) -> User | None:
        """Return the user of a bootstrap token, or None if the token is not valid."""
        parts = BOOTSTRAP_TOKEN.fullmatch(token)
        if parts is None:
            return None
        token_id, password = parts.groups()
        try:
            extra = self._extra_groups(token_id, password)
        except ValueError as cause:
            self._log_refusal(f"bootstrap token {token_id} {cause}")  # the id is public
            return None
        return authenticated(User(f"system:bootstrap:{token_id}", (BOOTSTRAPPERS, *sorted(set(extra)))))

    def _extra_groups(self, token_id: str, password: str) -> list[str]:
        """Check a token, and return its further groups. Raises ValueError with the cause of a refusal."""
        secret = self._find("secrets", "kube-system", f"bootstrap-token-{token_id}")
        if secret is None or o.is_terminating(secret):
            raise ValueError("has no Secret in kube-system: it has expired, was deleted, or never existed")
        if secret.get("type") != SECRET_TYPE:
            raise ValueError(f"has a Secret whose type is not {SECRET_TYPE}")
        data = {key: _text(value) for key, value in (secret.get("data") or {}).items()}
        held = data.get("token-secret", "")
        if not hmac.compare_digest(held.encode(), password.encode()) or data.get("token-id") != token_id:
            raise ValueError("does not match the token-id and token-secret of its Secret")
        if data.get("usage-bootstrap-authentication") != "true":
            raise ValueError('lacks usage-bootstrap-authentication: "true"')
        if self._expired(data):
            raise ValueError(f"has expired: its expiration is {data['expiration']!r}")
        extra = [group for group in data.get("auth-extra-groups", "").split(",") if group]
        if not all(map(EXTRA_GROUP.fullmatch, extra)):
            raise ValueError(f"has auth-extra-groups that do not match {EXTRA_GROUP.pattern}")
        return extra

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
    """Read the users by token. Each line is `token,user,uid,"group1,group2"`.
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
