"""The names of images."""

from __future__ import annotations

from random import Random

import pytest

from ociimage.errors import BadImage
from ociimage.reference import full_name, parse

DIGEST = "sha256:" + "0a" * 32


@pytest.mark.parametrize(
    ("short", "full"),
    [
        ("web", "docker.io/library/web:latest"),
        ("web:5000", "docker.io/library/web:5000"),
        ("a.b:1", "docker.io/library/a.b:1"),
        ("shop/web:V_2", "docker.io/shop/web:V_2"),
        ("docker.io/web:1", "docker.io/library/web:1"),
        ("index.docker.io/web", "docker.io/library/web:latest"),
        ("index.docker.io/shop/web", "docker.io/shop/web:latest"),
        ("localhost/web", "localhost/web:latest"),
        ("localhost:5000/web", "localhost:5000/web:latest"),
        ("Registry/web", "Registry/web:latest"),
        ("[::1]:5000/a", "[::1]:5000/a:latest"),
        ("example.org/a__b/c--d/e.f:2", "example.org/a__b/c--d/e.f:2"),
        (f"web@{DIGEST}", f"docker.io/library/web@{DIGEST}"),
        (f"localhost:5000/web:1@{DIGEST}", f"localhost:5000/web@{DIGEST}"),
    ],
)
def test_names_are_completed_as_everywhere(short: str, full: str) -> None:
    assert full_name(short) == str(parse(short)) == full


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("Nginx", "invalid reference format: repository name (library/Nginx) must be lowercase"),
        ("a.io/b/Cd:1", "invalid reference format: repository name (b/Cd) must be lowercase"),
        *(
            (name, "invalid reference format")
            for name in ("nginx:", "https://a.io/b", "a b", "", "a\n", "a___b")
        ),
        ("a" * 60 + "!" * 5000, "invalid reference format"),
        ("a/" * 128 + "a", "repository name must not be more than 255 characters"),
        ("0a" * 32, f"invalid repository name ({'0a' * 32}), cannot specify 64-byte hexadecimal strings"),
        (f"a@{DIGEST}0", "invalid checksum digest length"),
        (f"a@sha256:{'0A' * 32}", "invalid checksum digest format"),
        (f"a@md5:{'0' * 32}", "unsupported digest algorithm"),
    ],
)
def test_names_that_no_image_can_have(name: str, reason: str) -> None:
    with pytest.raises(BadImage) as caught:
        parse(name)
    assert str(caught.value) == reason
    assert full_name(name) == name


def test_a_complete_name_stays_as_it_is() -> None:
    random = Random(0)
    pieces = ("a", "B", "0", ".", "-", "_", "/", ":", "@", "docker.io", "localhost", "library", DIGEST, "é")
    for _ in range(5000):
        once = full_name("".join(random.choices(pieces, k=random.randrange(7))))
        assert full_name(once) == once
