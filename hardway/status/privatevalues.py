"""Decides which parts of API objects are private, and which of their values to look for in text. No I/O.

A private field is always removed from an exported object. Its value is also removed from logs and messages,
unless it is so ordinary that they would become unreadable, as with `true`, a path, or the name of a Service.
A value whose name marks it as a credential is removed even if it is an ordinary word.
"""

import base64
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple
from urllib.parse import unquote

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.status.phrases import words_of

REDACTED = "REDACTED"
PRIVATE_FIELDS = ("command", "args", "annotations", "managedFields", "options", "volumeAttributes")
NAMED_VALUES = ("env", "httpHeaders")
CONTAINERS = ("containers", "initContainers", "ephemeralContainers")
SHORTEST = 8  # characters; a shorter value would match unrelated text
SHORTEST_CREDENTIAL = 4
LONGEST_SECRET = 16384  # bytes; larger values are archives and bundles
CREDENTIAL = re.compile(r"(pass(word|wd|phrase)?|pwd?|secret|token|key|auth(orization)?|credentials?)$", re.I)
NO_CREDENTIAL = re.compile(r"(?i:true|false|none|null)|(/[a-z][\w.-]*){2,}|\$.*", re.ASCII)
ORDINARY = re.compile(
    r"[A-Za-z][a-z]*|[A-Z]+"  # one word
    r"|--?[a-z][a-z0-9-]*"  # a flag
    r"|(/[a-z0-9_.-]*)+"  # a path
    r"|([a-z]+://)?[a-z0-9_-]+(\.[a-z0-9_-]+)*(\.[a-z_]+|:\d+)/?"  # a host, a file or a module
)
PROGRAM = re.compile(r"[a-z0-9_./+-]+")
GENERATED_ANNOTATION = re.compile(r"([\w.-]+\.)?(kubernetes\.io|k8s\.io|hardway\.dev)/")
REFERENCE = re.compile(r"\$\(([\w.-]+)\)")
_VALUE = r"""(?="(?P<a>[^"\n]{1,4096})"|'(?P<b>[^'\n]{1,4096})'|(?P<c>[^\s"';&|,]{1,4096}))"""
# The named values inside a script, a URL or a configuration file.
ASSIGNMENT = re.compile(rf"""(?<![\w.-])(?P<name>[\w.-]++)["']?(?:=|: ?){_VALUE}""")
FLAG = re.compile(rf"(?<!\S)(?P<name>--?[\w-]++) +{_VALUE}")
UNNAMED_CREDENTIAL = re.compile(
    r"""://[^\s/:@]*+:([^\s/@]++)@|\b(?:Bearer|Basic) ([^\s"']+)|(?<!\S)-p["']?([^\s"']{8,})"""
    r"""|(?<!\S)(?:-u|--user)[ =]["']?[^\s:]++:([^\s"']+)"""
)
ADDRESS_WORDS = (b"http", b"https", b"tcp", b"unix", b"svc", b"cluster", b"local", b"localhost")


class Value(NamedTuple):
    """A private string, with the name of its variable, flag or key. A command line has `is_command` set."""

    text: str
    name: str = ""
    is_command: bool = False


def without_private_fields(value: Any, key: str = "") -> Any:
    """Return an object, or a part of it, without the fields that may contain passwords."""
    if key in PRIVATE_FIELDS:
        return REDACTED
    if isinstance(value, list):
        return [without_private_fields(each, key) for each in value]
    if not isinstance(value, dict):
        return value
    kept = {name: without_private_fields(each, name) for name, each in value.items()}
    if key in NAMED_VALUES and "value" in kept:
        kept["value"] = REDACTED
    if key == "httpGet" and "?" in kept.get("path", ""):
        kept["path"] = f"{kept['path'].partition('?')[0]}?{REDACTED}"
    return kept


def to_remove(objects: Sequence[Object], secrets: Iterable[Object]) -> set[str]:
    """Return the strings from these objects and Secrets that no exported text may contain."""
    # A status is not public, because its messages may quote private fields.
    shown = without_private_fields([[each.get("metadata"), each.get("spec")] for each in objects])
    public = {word for text in set(_strings(shown)) for word in words_of(text)}.union(ADDRESS_WORDS)
    values = {*_values(list(objects)), *(value for each in secrets for value in _secret_values(each))}
    return {part.text for value in values for part in _parts(value) if _is_private(part, public)}


def _is_private(value: Value, public: set[bytes]) -> bool:
    text, words = value.text, words_of(value.text)
    if value.is_command:
        return len(text) >= SHORTEST
    if CREDENTIAL.search(value.name):
        is_name = len(words) == 1 and words[0] in public and not text.isdigit()
        return len(text) >= SHORTEST_CREDENTIAL and not NO_CREDENTIAL.fullmatch(text) and not is_name
    is_public = all(word in public or word.isdigit() for word in words)
    return len(text) >= SHORTEST and not is_public and not ORDINARY.fullmatch(text)


def _strings(value: Any) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict | list):
        for each in value.values() if isinstance(value, dict) else value:
            yield from _strings(each)


def _values(value: Any, key: str = "", variables: dict[str, str] | None = None) -> Iterator[Value]:
    """Yield the values of the private fields. `variables` has those of the enclosing container."""
    if isinstance(value, list):
        for each in value:
            yield from _values(each, key, variables)
    elif isinstance(value, dict) and key in ("annotations", "options", "volumeAttributes"):
        yield from (Value(text, name) for name, text in value.items() if not GENERATED_ANNOTATION.match(name))
    elif isinstance(value, dict) and key != "managedFields":
        if key in CONTAINERS:
            variables = {each["name"]: each.get("value", "") for each in value.get("env") or ()}
        if key in (*CONTAINERS, "exec"):
            yield from _command(value.get("command") or [], value.get("args") or [], variables or {})
        if key in NAMED_VALUES:
            yield Value(value.get("value", ""), value["name"])
        if key == "httpGet":
            yield Value(value.get("path", "").partition("?")[2])
        for name, each in value.items():
            yield from _values(each, name, variables)


def _command(command: list[str], arguments: list[str], variables: dict[str, str]) -> Iterator[Value]:
    """Yield a command line and its arguments, both as written and with its variables expanded."""
    written = [*command, *arguments]
    expanded = [REFERENCE.sub(lambda found: variables.get(found[1], found[0]), each) for each in written]
    for items in (written, expanded):
        if len((line := " ".join(items)).split()) > 1:
            yield Value(line, is_command=True)
        for item in items[bool(command and PROGRAM.fullmatch(command[0])) :]:
            flag = re.fullmatch(r"(--?[\w.-]+)=(.*)", item, re.DOTALL)
            yield Value(flag[2], flag[1]) if flag else Value(item)


def _secret_values(secret: Object) -> Iterator[Value]:
    for name, encoded in (o.dig(secret, "data") or {}).items():
        data = base64.b64decode(encoded or "")
        if len(data) <= LONGEST_SECRET and b"\0" not in data:
            yield Value(data.decode(errors="replace").strip(), name)


def _parts(value: Value) -> Iterator[Value]:
    """Yield a value, and the parts of it that a program may print alone."""
    yield value
    text = value.text
    if "\n" in text:
        yield from (Value(line.strip()) for line in text.splitlines())
    for found in (*ASSIGNMENT.finditer(text), *FLAG.finditer(text)):
        if found[0].endswith("=") or CREDENTIAL.search(found["name"]):
            yield Value(found["a"] or found["b"] or found["c"], found["name"])
    for found in UNNAMED_CREDENTIAL.finditer(text):
        credential = "".join(found.groups(""))
        yield from (Value(each, "password") for each in (credential, unquote(credential)))
