"""The ways in which builders pack an image. Each image prints "runs"."""

from __future__ import annotations

import base64
import gzip
import hashlib
from collections.abc import Callable, Mapping, Sequence
from compression import zstd
from dataclasses import dataclass, field
from typing import Any

from ociimage.layout import CONFIG, INDEXES, LAYER, MANIFEST, MANIFESTS, Descriptor, digest_of
from tests.deploy.archives import OTHER
from tests.ociimage.making import OURS, Entry, Layout, layer, on
from tests.real.images.building import PATH, base_layers, layer_of

DOCKER = "application/vnd.docker"
EMBEDDED = ("embedded", "rootless", "one-user")
Packed = tuple[str, bytes]  # a layer's media type, and its blob


def gzipped(content: bytes) -> Packed:
    return f"{LAYER}+gzip", gzip.compress(content, 1, mtime=0)


class Builder:
    """Builds the image of one row. Its name is in its last layer, so no runtime has that already."""

    def __init__(self, layout: Layout, name: str) -> None:
        self.layout = layout
        self.own = layer_of({"/message": "runs\n", "/name": name})

    def parts(
        self, pack: Callable[[bytes], Packed] = gzipped, more: Sequence[bytes] = (), **config: Any
    ) -> dict[str, Any]:
        """The document of a manifest. `pack` compresses the last layer, and `more` are below that."""
        lower = [*base_layers(), *more]
        blobs = [self.layout.gzipped(each) for each in lower] + [self.layout.blob(*pack(self.own))]
        files = {"type": "layers", "diff_ids": [digest_of(each) for each in (*lower, self.own)]}
        settings = {"Env": [PATH], "Cmd": ["cat", "/message"]}
        config = {"os": "linux", "architecture": OURS, "config": settings, "rootfs": files, **config}
        described = self.layout.blob(CONFIG, config)
        return {"schemaVersion": 2, "mediaType": MANIFEST, "config": described, "layers": blobs}

    def image(
        self, pack: Callable[[bytes], Packed] = gzipped, more: Sequence[bytes] = (), **config: Any
    ) -> Descriptor:
        return self.layout.blob(MANIFEST, self.parts(pack, more, **config))


@dataclass(frozen=True)
class Format:
    """`fails` are words of the pull's error. `refused` has those of runtimes that cannot do it."""

    build: Callable[[Builder], Descriptor]
    fails: Sequence[str] = ()
    refused: Mapping[str, Sequence[str]] = field(default_factory=dict)
    reference: str = ":1"  # it may have `{digest}`


def _of_docker(builder: Builder) -> Descriptor:
    parts = builder.parts()
    parts["mediaType"] = MANIFESTS[1]
    parts["config"]["mediaType"] = f"{DOCKER}.container.image.v1+json"
    parts["layers"] = [
        {**each, "mediaType": f"{DOCKER}.image.rootfs.diff.tar.gzip"} for each in parts["layers"]
    ]
    entry = on(builder.layout.blob(MANIFESTS[1], parts), f"linux/{OURS}")
    return builder.layout.blob(
        INDEXES[1], {"schemaVersion": 2, "mediaType": INDEXES[1], "manifests": [entry]}
    )


def _for_many_platforms(builder: Builder) -> Descriptor:
    """Only the right image runs. The registry has no other."""
    absent = {"mediaType": MANIFEST, "digest": digest_of(b"absent"), "size": 6}
    attestation = {**absent, "annotations": {"vnd.docker.reference.type": "attestation-manifest"}}
    others = [on(absent, f"windows/{OURS}"), on(absent, f"linux/{OTHER}"), on(attestation, "unknown/unknown")]
    return builder.layout.index(*others, on(builder.image(), f"linux/{OURS}"))


def _without_media_type(builder: Builder) -> Descriptor:
    parts = builder.parts()
    del parts["mediaType"]
    return builder.layout.blob(MANIFEST, parts)


def _zstd(content: bytes) -> Packed:
    return f"{LAYER}+zstd", zstd.compress(content)


def _zstd_after_skippable_frame(content: bytes) -> Packed:
    return f"{LAYER}+zstd", bytes.fromhex("502a4d1804000000") + b"size" + zstd.compress(content)


def _in_pieces(content: bytes) -> Packed:
    """eStargz and pigz write several gzip streams, one after the other."""
    return f"{LAYER}+gzip", b"".join(gzipped(piece)[1] for piece in (content[:700], content[700:]))


def _config_in_its_descriptor(builder: Builder) -> Descriptor:
    parts = builder.parts()
    content = builder.layout.blobs.pop(parts["config"]["digest"])
    parts["config"]["data"] = base64.b64encode(content).decode()
    return builder.layout.blob(MANIFEST, parts)


def _layer_on_another_server(builder: Builder) -> Descriptor:
    parts = builder.parts()
    last = parts["layers"][-1]
    moved = builder.layout.blob(LAYER, b"moved" + builder.own)["digest"]
    builder.layout.blobs[moved] = builder.layout.blobs.pop(last["digest"])
    last["mediaType"] = "application/vnd.oci.image.layer.nondistributable.v1.tar+gzip"
    last["urls"] = [f"https://plain.images.test/v2/any/blobs/{moved}"]
    return builder.layout.blob(MANIFEST, parts)


def _sha512(builder: Builder) -> Descriptor:
    parts = builder.parts()
    content = builder.layout.blobs[parts["layers"][-1]["digest"]]
    parts["layers"][-1]["digest"] = digest = "sha512:" + hashlib.sha512(content).hexdigest()
    builder.layout.blobs[digest] = content
    return builder.layout.blob(MANIFEST, parts)


def _helm_chart(builder: Builder) -> Descriptor:
    config = builder.layout.blob("application/vnd.cncf.helm.config.v1+json", {"name": "chart"})
    chart = builder.layout.blob(
        "application/vnd.cncf.helm.chart.content.v1.tar+gzip", gzipped(builder.own)[1]
    )
    return builder.layout.blob(MANIFEST, {"schemaVersion": 2, "config": config, "layers": [chart]})


def _wrong_diff_id(builder: Builder) -> Descriptor:
    return builder.image(lambda content: gzipped(content + bytes(512)))


FORMATS: Mapping[str, Format] = {
    "docker-manifest-list": Format(_of_docker),
    "index-of-many-platforms": Format(_for_many_platforms),
    "index-in-an-index": Format(lambda builder: builder.layout.index(_for_many_platforms(builder))),
    "index-without-our-platform": Format(
        lambda builder: builder.layout.index(on(builder.image(architecture=OTHER), f"linux/{OTHER}")),
        fails=["no match for platform"],
    ),
    "configuration-of-the-builder": Format(
        lambda builder: builder.layout.index(on(builder.image(architecture=OTHER), f"linux/{OURS}"))
    ),
    "by-digest": Format(_for_many_platforms, reference="@{digest}"),
    "by-tag-and-digest": Format(_for_many_platforms, reference=":other@{digest}"),
    "manifest-without-media-type": Format(_without_media_type),
    "layer-with-zstd": Format(lambda builder: builder.image(_zstd)),
    "layer-with-skippable-frame": Format(lambda builder: builder.image(_zstd_after_skippable_frame)),
    "layer-with-link-to-device": Format(
        lambda builder: builder.image(more=[layer(Entry("device", "null"), Entry("hardlink", "too", "null"))])
    ),
    "layer-not-compressed": Format(lambda builder: builder.image(lambda content: (LAYER, content))),
    "layer-in-pieces": Format(lambda builder: builder.image(_in_pieces)),
    "empty-layer-twice": Format(lambda builder: builder.image(more=[layer(), layer()])),
    "many-layers": Format(lambda builder: builder.image(more=[layer_of({f"/{n}": ""}) for n in range(70)])),
    "config-in-its-descriptor": Format(_config_in_its_descriptor),
    "layer-on-another-server": Format(
        _layer_on_another_server, refused=dict.fromkeys(EMBEDDED, ("`urls`", "not supported"))
    ),
    "layer-with-sha512": Format(_sha512, fails=["sha512"]),
    "layer-of-another-image": Format(_wrong_diff_id, fails=["diff"]),
    "helm-chart": Format(_helm_chart, fails=["failed to"]),
}
