"""Reads the users of basic authentication from a Secret. Pure.

HAProxy has one thread, and computes each hash of crypt(3) once whenever it loads its configuration. So the
costs of one hash, of one Secret and of all Secrets have limits. The unit of cost is one round of bcrypt.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Iterable

from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.userfiles.text import decoded
from controllers.ingress.model import Unsupported, User

MAX_USERS = 1000
MAX_NAME = 255
MAX_COST, MAX_TOTAL_COST = 2**12, 2**15
MAX_COST_OF_ALL = 2**19
SECONDS_PER_COST = 0.0003  # five times what an idle core needs
SHA_ROUNDS = 5000  # the default of SHA-256 and SHA-512 in crypt(3). A hundred cost as much as one of bcrypt
_DIGIT = "[./0-9A-Za-z]"
_CRYPT = re.compile(
    rf"\$2[aby]\$(?P<cost>0[4-9]|[12][0-9]|3[01])\${_DIGIT}{{53}}"
    rf"|\$[56]\$(?:rounds=(?P<rounds>[1-9][0-9]{{3,8}})\$)?{_DIGIT}{{1,16}}\$(?:{_DIGIT}{{43}}){{1,2}}"
    rf"|\$1\${_DIGIT}{{1,8}}\${_DIGIT}{{22}}"
    rf"|{_DIGIT}{{13}}"
)
_OTHERS = re.compile(rf"\$apr1\$[!-#%-~]{{1,8}}\${_DIGIT}{{22}}|\{{SHA\}}[+/0-9A-Za-z]{{27}}=")


def users_of(secret: Object, key: str | None) -> tuple[User, ...]:
    """The users in this key, or with None one for each key. Raises Unsupported."""
    subject = f"Secret {o.key(secret)}"
    data = {name: base64.b64decode(value or "") for name, value in (secret.get("data") or {}).items()}
    if key and key not in data:
        raise Unsupported(f"{subject} has no key `{key}`")
    content = (
        data[key] if key else b"\n".join(b"%s:%s" % (name.encode(), data[name].strip()) for name in data)
    )
    lines = [line for line in map(str.strip, decoded(content).split("\n")) if line and line[0] != "#"]
    if not 0 < len(lines) <= MAX_USERS:
        raise Unsupported(f"{subject} must have 1 to {MAX_USERS} users, not {len(lines)}")
    users: dict[str, User] = {}
    for number, line in enumerate(lines, 1):
        user = _user(line, f"entry {number} of {subject}")
        users.setdefault(user.name, user)
    if cost_of(users.values()) > MAX_TOTAL_COST:
        raise Unsupported(f"the hashes of {subject} take too long together: use fewer users or a lower cost")
    return tuple(users.values())


def cost_of(users: Iterable[User]) -> int:
    return sum(_cost(user.hash) for user in users)


def _user(line: str, subject: str) -> User:
    """No error quotes the line: it may hold a password."""
    name, hashed, *_ = [*line.split(":"), ""]
    if not (0 < len(name) <= MAX_NAME and name.isprintable()):
        raise Unsupported(f"{subject} is not `NAME:HASH`")
    if not (_CRYPT.fullmatch(hashed) or _OTHERS.fullmatch(hashed)):
        raise Unsupported(f"{subject} has no hash of htpasswd (apr1, bcrypt, SHA or crypt)")
    if _cost(hashed) > MAX_COST:
        raise Unsupported(f"the hash in {subject} takes too long: the highest cost of bcrypt is 12")
    return User(name, hashed, crypt=_CRYPT.fullmatch(hashed) is not None)


def _cost(hashed: str) -> int:
    if (found := _CRYPT.fullmatch(hashed)) is None:
        return 0
    if found["cost"]:
        return 1 << int(found["cost"])
    return int(found["rounds"] or SHA_ROUNDS) // 100 if hashed.startswith(("$5$", "$6$")) else 2
