"""The `ctr` commands that pin our own images."""

import pytest

from deploy.images import pinning

BUILD, LATEST, PROXY = (
    "hardway.internal/clusterdns:1",
    "hardway.internal/clusterdns:latest",
    "hardway.internal/haproxy:1",
)
MANAGED = "io.cri-containerd.image=managed"
PINNED = f"{MANAGED},{pinning.LABEL}"
TAG, LABEL = ["images", "tag", "--force", BUILD, LATEST], ["images", "label", LATEST, pinning.LABEL]


@pytest.mark.parametrize(
    ("references", "images", "expected"),
    [
        ((BUILD, LATEST), {}, [TAG, LABEL]),
        ((BUILD, LATEST), {BUILD: ("new", MANAGED), LATEST: ("new", MANAGED)}, [LABEL]),
        ((BUILD, LATEST), {BUILD: ("new", MANAGED), LATEST: ("new", PINNED)}, []),
        ((BUILD, LATEST), {BUILD: ("new", MANAGED), LATEST: ("other", PINNED)}, [TAG, LABEL]),
        ((PROXY,), {}, [["images", "label", PROXY, pinning.LABEL]]),
        (("registry.k8s.io/pause:3.9", "docker.io/library/busybox:1.35"), {}, []),
    ],
)
def test_only_missing_steps_are_taken(references, images, expected) -> None:
    rows = [
        f"{name} type sha256:{digest} 5 MiB linux/amd64 {labels}" for name, (digest, labels) in images.items()
    ]
    assert (
        pinning.commands(references, "\n".join(["REF TYPE DIGEST SIZE PLATFORMS LABELS", *rows, ""]))
        == expected
    )
