"""The digests of the bytes that Go's types have accepted. With them, `make test` needs no Go.

After a change of the schema or the encoder, `python -m tests.apimachinery.protobuf.approved` has the real
programs check the new bytes (`tests/real/protobuf`), and only then writes the file.
"""

from __future__ import annotations

import hashlib
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

from apimachinery.objects import Object
from apimachinery.schema import table
from apiserver.request import protobuf
from tests.apimachinery.protobuf.filled import VARIANTS, filled, kinds
from tests.support.needs import ROOT

FILE = Path(__file__).with_suffix(".txt")


def read() -> dict[str, str]:
    return dict(line.split() for line in FILE.read_text().splitlines())


def digest(bodies: Iterable[bytes]) -> str:
    return hashlib.sha256(b"".join(bodies)).hexdigest()[:16]


def samples(version: str, kind: str, definition: str) -> list[Object]:
    """One variant is enough for a list, because its items are a kind too."""
    variants = VARIANTS[:1] if "items" in table.load()[definition].fields else VARIANTS
    return [filled(version, kind, definition, each) for each in variants]


def wrappers() -> dict[str, str]:
    """The digests of the messages around objects, which the schema table does not describe."""
    out = {"WatchEvent": digest([protobuf.frame("ADDED", b"object")])}
    for version in ("meta.k8s.io/v1", "meta.k8s.io/v1beta1"):
        one = {"apiVersion": version, "kind": "PartialObjectMetadata", "metadata": {"name": "a"}}
        item, kind = protobuf.partial_item(one), "PartialObjectMetadataList"
        head, tail = protobuf.around_items(version, kind, {"resourceVersion": "7"}, len(item))
        out[f"{version}/{kind}"] = digest([head, item, tail, protobuf.write(one)])
    return out


def main() -> int:
    if code := subprocess.call([sys.executable, "-m", "pytest", "-q", "tests/real/protobuf"], cwd=ROOT):
        return code
    digests = wrappers()
    for kind in kinds():
        digests["/".join(kind[:2])] = digest(map(protobuf.write, samples(*kind)))
    FILE.write_text("".join(f"{name} {value}\n" for name, value in sorted(digests.items())))
    return 0


if __name__ == "__main__":
    sys.exit(main())
