"""Generates the life of one object, and plays it on both servers.

A story has three parts:

1. The object is created again and again, each time with one more edit. An edit stays if it was accepted.
2. The last object is changed, by all verbs and subresources. Some changes are random, and some are
   the transitions that `objects.yaml` lists, in any order. So rules that depend on the old state are reached.
3. It is deleted. If a finalizer holds it, some more changes follow.

A story ends early when the servers no longer have the same object. It depends only on its seed and on the
real server's responses.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterator
from pathlib import Path
from random import Random

import yaml
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding

from apimachinery.objects import Object
from apimachinery.protobuf.envelope import definition_of
from tests.real.writes import edits
from tests.real.writes.compare import STATUS_OF_THE_SERVER
from tests.real.writes.mutations import Mutator
from tests.real.writes.pair import Pair
from tests.real.writes.server import PATCH_TYPES, Write, group_path, kind_of
from tests.support import podpki

CREATIONS, CHANGES, CHANGES_AFTER_DELETION = 12, 20, 3
_METADATA = [("metadata", name) for name in ("labels", "annotations", "finalizers", "ownerReferences")]
_PARTS_OF_SUBRESOURCES = {
    "status": ("status",),
    "approval": ("status", "conditions"),
    "finalize": ("spec", "finalizers"),
    "scale": ("spec", "replicas"),
    "resize": ("spec", "containers"),
    "ephemeralcontainers": ("spec", "ephemeralContainers"),
}


def play(pair: Pair, seed: int, rounds: int, only: str = ".*") -> None:
    """Play stories about each object whose kind matches `only`."""
    for index, entry in enumerate(load_objects()):
        kind = kind_of(entry["object"])
        is_served = pair.real.request("GET", f"{group_path(kind)}/{kind.resource}?limit=1").ok
        if not (is_served and re.fullmatch(only, kind.kind)):
            continue
        definitions = pair.real.request("GET", f"/openapi/v3{group_path(kind)}").body["components"]["schemas"]
        for number in range(rounds * entry.get("weight", 1)):
            Story(pair, entry, definitions, Random(f"{seed} {index} {number}")).play()


def load_objects() -> Iterator[Object]:
    subject = x509.Name.from_rfc4514_string("CN=one")
    request = x509.CertificateSigningRequestBuilder(subject).sign(Ed25519PrivateKey.generate(), None)
    encoded = base64.b64encode(request.public_bytes(Encoding.PEM)).decode()
    text = Path(__file__).with_name("objects.yaml").read_text().replace("CERTIFICATE_REQUEST", encoded)
    text = text.replace("STUB_REQUEST", podpki.stub())
    text = text.replace("TRUST_BUNDLE", json.dumps(podpki.pem_of(podpki.new_authority())))
    for entry in yaml.safe_load(text)["objects"]:
        yield entry | {"object": whole_object(entry)}


def whole_object(entry: Object) -> Object:
    """The object of an entry in a YAML file, with its type and a name."""
    api_version, _, kind = entry["kind"].rpartition("/")
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": "one"}, **entry.get("object", {})}


def transition(step: Object, verb: str = "update", *, protobuf: bool = False) -> Write:
    """A change as the YAML files have it: dotted paths with their values, and a subresource under `via`."""
    values = {path: value for path, value in step.items() if path != "via"}
    return Write(verb, edits.from_dotted(values), step.get("via", ""), protobuf)


class Story:
    def __init__(self, pair: Pair, entry: Object, definitions: dict[str, Object], random: Random) -> None:
        self._pair = pair
        self._object: Object = entry["object"]
        self._transitions: list[Object] = entry.get("transitions", [])
        self._random = random
        self._mutator = Mutator(definitions, random)
        self._kind = kind_of(self._object)
        self._schema = definitions[str(definition_of(self._kind.api_version, self._kind.kind))]

    def play(self) -> None:
        for _ in range(CREATIONS):
            write = Write("create", [self._random_edit("")], protobuf=self._random.random() < 0.3)
            self._pair.create(self._object, write)
            if self._pair.in_step:
                self._object = edits.apply(self._object, write.edits)
        created = self._pair.create(self._object)
        assert created.ok, created.body
        self._change(CHANGES)
        if self._pair.in_step:
            self._pair.delete()
        if self._kind.kind not in STATUS_OF_THE_SERVER:
            self._change(CHANGES_AFTER_DELETION)

    def _change(self, count: int) -> None:
        for _ in range(count):
            stored = self._pair.real.read()
            if not (self._pair.in_step and stored.ok):
                return
            self._object = stored.body
            if self._random.random() < 0.25 and self._kind.kind not in STATUS_OF_THE_SERVER:
                self._pair.read_table()
            self._pair.change(self._next_change())

    def _next_change(self) -> Write:
        verb = self._random.choice(["update", "update", "update", *PATCH_TYPES])
        protobuf = verb == "update" and self._random.random() < 0.4
        if self._transitions and self._random.random() < 0.35:
            return transition(self._random.choice(self._transitions), verb, protobuf=protobuf)
        subresources = [name for name in self._kind.subresources if name in _PARTS_OF_SUBRESOURCES]
        subresource = (
            "" if self._kind.kind in STATUS_OF_THE_SERVER else self._random.choice(["", *subresources])
        )
        return Write(verb, [self._random_edit(subresource)], subresource, protobuf)

    def _random_edit(self, subresource: str) -> edits.Edit:
        own_fields = sorted(self._schema["properties"].keys() - {"apiVersion", "kind", "metadata", "status"})
        below: edits.Path = _PARTS_OF_SUBRESOURCES.get(subresource) or (self._random.choice(own_fields),)
        if self._random.random() < 0.1:
            below = self._random.choice(_METADATA)
        return self._mutator.edit(self._object, self._schema, below)
