"""kubeconfig files: address and credentials for the apiserver (client-go `clientcmd/api/v1`)."""

from __future__ import annotations

import base64
import dataclasses
import logging
import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from apimachinery import yamldoc
from apimachinery.userfiles.nodes import Invalid, Node, located, reading
from apimachinery.userfiles.shapes import Anything, Field, ListOf, Record, Shape, Switch, Text, suggestion
from apimachinery.userfiles.text import decoded
from apimachinery.userfiles.urls import is_host, is_url

log = logging.getLogger(__name__)


class KubeconfigError(OSError, ValueError):
    """The kubeconfig is unusable; the message names the file, the line and the field."""


@dataclass(frozen=True)
class Kubeconfig:
    """The current context of a kubeconfig, with the content of all files that it refers to."""

    server: str
    ca_pem: bytes | None = None
    cert_pem: bytes | None = None
    key_pem: bytes | None = None
    token: str | None = None
    insecure: bool = False
    server_name: str = ""  # tls-server-name
    proxy: str = ""  # proxy-url
    namespace: str = ""  # the context's
    # Where the content above came from, unless it is embedded.
    ca_file: Path | None = None
    cert_file: Path | None = None
    key_file: Path | None = None
    token_file: Path | None = None
    origin: str = dataclasses.field(default="", compare=False)  # the file that an error message names

    @property
    def user_files(self) -> tuple[Path, ...]:
        return tuple(file for file in (self.cert_file, self.key_file, self.token_file) if file)

    def anonymous(self) -> Kubeconfig:
        """The same server, without the user's credentials."""
        without_certificate = replace(self, cert_pem=None, key_pem=None, cert_file=None, key_file=None)
        return replace(without_certificate, token=None, token_file=None)

    def __repr__(self) -> str:
        """Shows the server and no secrets."""
        return f"Kubeconfig(server={self.server!r})"


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode("ascii")


def single(
    name: str, cluster: Mapping[str, Any], user: str, credentials: Mapping[str, Any]
) -> dict[str, Any]:
    """A kubeconfig with one cluster, one user and one context. The context has the cluster's name."""
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": name, "cluster": dict(cluster)}],
        "users": [{"name": user, "user": dict(credentials)}],
        "contexts": [{"name": name, "context": {"cluster": name, "user": user}}],
        "current-context": name,
        "preferences": {},
    }


def build(
    cluster_name: str, server: str, ca_pem: bytes, cert_pem: bytes, key_pem: bytes, *, user: str = "default"
) -> dict[str, Any]:
    """A kubeconfig for one user, with the PEM data embedded."""
    cluster = {"certificate-authority-data": _base64(ca_pem), "server": server}
    credentials = {"client-certificate-data": _base64(cert_pem), "client-key-data": _base64(key_pem)}
    return single(cluster_name, cluster, user, credentials)


def dump(document: Mapping[str, Any]) -> bytes:
    """YAML with the fields in the given order."""
    return yamldoc.text(dict(document)).encode()


def _optional(shape: Shape, names: str) -> list[Field]:
    """Fields that may be absent or empty, as all are in client-go."""
    return [Field(name, shape, None, optional=True) for name in names.split()]


def _entries(inner: str) -> ListOf:
    """A list of named entries. Only those in use are checked further: others may be for other tools."""
    return ListOf(Record(*_optional(Anything(), f"name {inner}")))


UNSUPPORTED = "exec auth-provider username password as as-uid as-groups as-user-extra"
CONFIG = Record(
    *_optional(Text(), "apiVersion kind current-context"),
    *(Field(f"{inner}s", _entries(inner), ()) for inner in ("cluster", "user", "context")),
    *_optional(Anything(), "preferences extensions"),
)
ENTRIES = {
    "context": Record(*_optional(Text(), "cluster user namespace"), *_optional(Anything(), "extensions")),
    "cluster": Record(
        *_optional(
            Text(), "server tls-server-name proxy-url certificate-authority certificate-authority-data"
        ),
        *_optional(Switch(), "insecure-skip-tls-verify disable-compression"),
        *_optional(Anything(), "extensions"),
    ),
    "user": Record(
        *_optional(Text(), "client-certificate client-certificate-data client-key client-key-data"),
        *_optional(Text(), "token tokenFile"),
        *_optional(Anything(), f"extensions {UNSUPPORTED}"),
    ),
}


@dataclass(frozen=True)
class _Entry:
    """The content of one cluster, user or context. Relative file names start at `base`."""

    where: str
    fields: Mapping[str, Any]
    base: Path

    def invalid(self, field: str, problem: str) -> Invalid:
        return Invalid(f"{self.where}.{field}", problem)

    def file(self, field: str) -> bytes | None:
        """The content of the file that a field names."""
        try:
            return (self.base / self.fields[field]).read_bytes() if self.fields[field] else None
        except (OSError, ValueError) as error:
            raise self.invalid(field, f"cannot be read: {error}") from None

    def source(self, field: str) -> Path | None:
        """The file that `data` reads, if it reads one."""
        return (
            self.base / self.fields[field]
            if self.fields[field] and not self.fields[f"{field}-data"]
            else None
        )

    def data(self, field: str) -> bytes | None:
        """The content of `<field>-data`, base64 in any number of lines, or of the file in `field`."""
        if not (encoded := self.fields[f"{field}-data"]):
            return self.file(field)
        try:
            return base64.b64decode("".join(encoded.split()), validate=True)
        except ValueError:
            raise self.invalid(f"{field}-data", "not base64") from None


def _known(node: Node | None, record: Record, where: str, file: Path | str) -> Node | None:
    """An entry without the fields of other tools and newer clients, which client-go ignores too.

    A field that resembles a known one stays, so that it is refused as a misspelling.
    """
    if node is None or not isinstance(node.value, dict):
        return node
    kept = {}
    for key, member in node.value.items():
        if key in record.fields or suggestion(key, record.fields):
            kept[key] = member
        else:
            log.warning("%s", located(Invalid(f"{where}.{key}", "unknown field, ignored", member.line), file))
    return replace(node, value=kept)


def _entry(root: Node, inner: str, name: str | None, asker: str, *, base: Path, file: Path | str) -> _Entry:
    """The cluster, user or context that the field `asker` names."""
    listed = root.value.get(f"{inner}s", Node([])).value or ()
    found = [at for at, each in enumerate(listed) if "name" in each.value and each.value["name"].text == name]
    if not found:
        raise Invalid(asker, f"{inner}s: no entry named {name!r}" if name else "must be set")
    if len(found) > 1:
        raise Invalid(f"{inner}s[{found[1]}].name", f"{name} appears twice")
    where = f"{inner}s[{found[0]}].{inner}"
    given = _known(listed[found[0]].value.get(inner), ENTRIES[inner], where, file)
    return _Entry(where, Field(inner, ENTRIES[inner], {}).read(given, where), base)


def _current(root: Node, base: Path, file: Path | str = "", chosen: str = "", server: str = "") -> Kubeconfig:
    entry = partial(_entry, root, base=base, file=file)
    fields = CONFIG.read(root, "")
    if not (current := chosen or fields["current-context"]):
        raise Invalid(
            "current-context", "must be set (invalid configuration: no configuration has been provided)"
        )
    context = entry("context", current, "current-context")
    cluster = entry("cluster", context.fields["cluster"], f"{context.where}.cluster")
    user = _Entry("", ENTRIES["user"].read(Node({}), ""), base)
    if context.fields["user"]:
        user = entry("user", context.fields["user"], f"{context.where}.user")
    credentials = _credentials(user)
    if not (server := server or cluster.fields["server"]):
        raise cluster.invalid("server", "must be set")
    if not is_url(server):
        raise cluster.invalid("server", f"{server!r} is not a URL such as https://HOST:6443")
    proxy = cluster.fields["proxy-url"] or ""
    if proxy and not re.match(r"http://[^/]", proxy):
        raise cluster.invalid("proxy-url", "only http:// proxies are supported")
    if proxy and not is_url(proxy):  # the message omits it, because it may contain a password
        raise cluster.invalid("proxy-url", "is not a URL such as http://HOST:3128")
    if (name := cluster.fields["tls-server-name"]) and not is_host(name):
        raise cluster.invalid("tls-server-name", f"{name!r} is not a host name")
    return replace(
        credentials,
        origin=str(file),
        server=server.rstrip("/"),
        ca_pem=cluster.data("certificate-authority"),
        insecure=bool(cluster.fields["insecure-skip-tls-verify"]),
        server_name=cluster.fields["tls-server-name"] or "",
        proxy=proxy,
        namespace=context.fields["namespace"] or "",
        ca_file=cluster.source("certificate-authority"),
    )


def _credentials(user: _Entry) -> Kubeconfig:
    for field in UNSUPPORTED.split():
        if user.fields[field]:
            raise user.invalid(field, "not supported")
    token_file = None if user.fields["token"] else user.fields["tokenFile"]
    token = user.fields["token"] or decoded(user.file("tokenFile") or b"").strip()
    if not token.isascii() or not token.strip().isprintable():
        raise user.invalid("tokenFile" if token_file else "token", "must be one line of ASCII characters")
    return Kubeconfig(
        server="",
        cert_pem=user.data("client-certificate"),
        key_pem=user.data("client-key"),
        token=token.strip() or None,
        cert_file=user.source("client-certificate"),
        key_file=user.source("client-key"),
        token_file=user.base / token_file if token_file else None,
    )


def parse(document: Mapping[str, Any], base: Path) -> Kubeconfig:
    """The current context of `document`. Relative file names start at `base`. Raises KubeconfigError."""
    with reading(Node.of(document), KubeconfigError) as root:
        return _current(root, base)


def load(path: str | Path, context: str = "", *, server: str = "") -> Kubeconfig:
    """Read a context of a kubeconfig, by default the current one. Raises KubeconfigError, OSError.

    `server` replaces that of the context's cluster.
    """
    with reading(Path(path), KubeconfigError) as root:
        return _current(root, Path(path).parent, path, context, server)


def load_users(path: Path) -> dict[str, Kubeconfig]:
    """The credentials of all users by their names, without a server. Raises KubeconfigError, OSError.

    If no user has the name "*", that of the current context gets it too.
    """
    with reading(path, KubeconfigError) as root:
        entry = partial(_entry, root, base=path.parent, file=path)
        fields = CONFIG.read(root, "")
        names = [str(each["name"] or "") for each in fields["users"]]
        users = {name: _credentials(entry("user", name, "users[].name")) for name in names}
        if fields["current-context"]:
            context = entry("context", fields["current-context"], "current-context")
            if context.fields["user"] in users:
                users.setdefault("*", users[context.fields["user"]])
        return users


def read_all(path: Path) -> dict[str, Any]:
    """The whole document of a kubeconfig, to change it. It may be empty. Raises KubeconfigError, OSError."""
    with reading(path, KubeconfigError, empty=Node({})) as root:
        CONFIG.read(root, "")
        return dict(root.plain())
