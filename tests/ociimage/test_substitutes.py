"""Which names get a substitute image, and how a pod's status tells that it runs one."""

from __future__ import annotations

import pytest

from ociimage import substitutes


@pytest.mark.parametrize(
    ("program", "version", "fitting", "others"),
    [
        (
            "nginx",
            "1.22.1",
            "latest stable alpine 1 1.22 1.22.1 1.22-alpine",
            "1.2 1.22.0 1.22.10 1.27 alpine3.19",
        ),
        ("busybox", "1.37.0", "latest musl 1.37 1.35", "1.28 1.35.0 1.36.1-glibc"),
        ("pause", "3.9", "latest 3.9", "3.10 3.1 1.35"),
    ],
)
def test_a_tag_fits_only_the_version_that_it_promises(
    program: str, version: str, fitting: str, others: str
) -> None:
    tags = [*fitting.split(), *others.split()]
    assert [tag for tag in tags if substitutes.fits(program, tag, version)] == fitting.split()


@pytest.mark.parametrize(
    ("reference", "own"),
    [
        ("nginx", "nginx:latest"),
        ("index.docker.io/library/nginx:1.27", "nginx:1.27"),
        ("k8s.gcr.io/busybox", "busybox:latest"),
        (f"nginx:stable@sha256:{'0' * 64}", ""),
        ("bitnami/nginx", ""),
        ("localhost:5000/nginx", ""),
        ("hardway.internal/busybox:1", ""),
        ("NGINX", ""),
    ],
)
def test_only_public_tags_have_a_substitute(reference: str, own: str) -> None:
    assert substitutes.own_name(reference) == (own and f"hardway.internal/substitutes/{own}")


def test_the_status_of_a_pod_names_the_real_version() -> None:
    marked = {"image": "nginx", "imageID": f"{substitutes.identity('nginx', '1.22.1')}@sha256:a"}
    by_own_name = {"image": "x", "imageID": "hardway.internal/substitutes/nginx@sha256:a"}
    statuses = {
        "a": {"initContainerStatuses": [marked], "containerStatuses": [marked]},
        "b": {"containerStatuses": [by_own_name, {"image": "nginx", "imageID": "sha256:b"}]},
        "c": {},
    }
    pods = [{"metadata": {"namespace": "n", "name": name}, "status": each} for name, each in statuses.items()]
    assert substitutes.in_pods(pods, {}) == {("nginx", "nginx 1.22.1"): ["n/a"]}


@pytest.mark.parametrize(
    ("image", "image_id", "is_substitute"),
    [
        ("busybox", "sha256:a", True),
        ("busybox", "docker.io/library/busybox@sha256:a", True),
        ("busybox", "docker.io/library/busybox@sha256:b", False),
        ("hardway.internal/busybox:1", "sha256:a", False),
    ],
)
def test_under_another_kubelet_the_digest_reveals_a_substitute(
    image: str, image_id: str, is_substitute: bool
) -> None:
    pod = {
        "metadata": {"namespace": "n", "name": "a"},
        "spec": {"containers": [{"name": "c", "image": image}]},
        "status": {"containerStatuses": [{"name": "c", "image": "another:tag", "imageID": image_id}]},
    }
    expected = {("busybox", "busybox 1.35.0"): ["n/a"]} if is_substitute else {}
    assert substitutes.in_pods([pod], {"sha256:a": "1.35.0"}) == expected
