"""The projected sources `podCertificate` and `clusterTrustBundle`, in a whole kubelet."""

import asyncio
import base64
import logging
import stat
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase import features, virtualtime
from kubeclient.resources import CLUSTERTRUSTBUNDLES, PODCERTIFICATEREQUESTS, SERVICEACCOUNTS
from kubelet.objects import podcertificates
from kubelet.server.gauges import kubelet_metrics
from kubelet.volumes import host
from pki import podkeys
from pki.certs import public_bytes
from tests.kubelet.world import NODE, World
from tests.support import podpki
from tests.support.podpki import HOUR, SIGNER
from tests.support.polling import poll_async

pytestmark = pytest.mark.medium

Play = Callable[..., None]
AUTHORITY = podpki.new_authority()
CA, OTHER_CA = podpki.pem_of(AUTHORITY), podpki.pem_of(podpki.new_authority())
PATHS = {"credentialBundlePath": "both", "keyPath": "key", "certificateChainPath": "chain"}
CERTIFICATE = {"podCertificate": {"signerName": SIGNER, "keyType": "ED25519", **PATHS}}


@pytest.fixture(autouse=True)
def short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Scenarios skip hours by setting the wall clock, which the kubelet must then notice soon."""
    monkeypatch.setattr(podcertificates, "CLOCK_CHECK", 0.05)
    monkeypatch.setattr(podcertificates, "FIRST_WAIT", 0.05)


async def add_pod(world: World, *sources: Object, **spec: Any) -> Path:
    """Create the pod `web`, and return the directory of its volume."""
    world.api.put(SERVICEACCOUNTS, {"metadata": {"name": "default", "namespace": "default"}})
    pod = await world.pod("web", volumes=[{"name": "v", "projected": {"sources": list(sources)}}], **spec)
    return world.root / "pods" / o.uid(pod) / "volumes/kubernetes.io~projected/v"


async def pending(world: World) -> Object:
    def find() -> list[Object]:
        return [each for each in world.api.all(PODCERTIFICATEREQUESTS) if not o.status(each)]

    await world.api.until(find)
    [found] = find()
    return found


async def sign(world: World) -> str:
    """Issue the pending request, and return its certificate."""
    request = await pending(world)
    status = podpki.issued(request, AUTHORITY, time.time())
    commented = {"certificateChain": f"a comment\n{status['certificateChain']}"}
    world.api.put(PODCERTIFICATEREQUESTS, request | {"status": status | commented})
    return status["certificateChain"]


async def issue(world: World, volume: Path) -> str:
    """Wait until a newly signed certificate is in the volume, and return its key."""
    await until_content(volume / "chain", await sign(world))
    return (volume / "key").read_text()


async def until_content(file: Path, text: str) -> None:
    def has_text() -> bool:
        try:
            return file.read_text() == text
        except FileNotFoundError:
            return False

    await poll_async(has_text, 5)


async def until_event(world: World, reason: str, text: str = "") -> None:
    await world.api.until(lambda: any(text in each["message"] for each in world.api.events(reason)))


async def state(world: World) -> list[str]:
    lines = (await kubelet_metrics(world.kubelet)).decode().splitlines()
    prefix = f'kubelet_podcertificate_states{{signer_name="{SIGNER}",state="'
    return [line.removeprefix(prefix).removesuffix('"} 1.0') for line in lines if line.startswith(prefix)]


def files_with(root: Path, text: str) -> list[Path]:
    return [each for each in root.rglob("*") if each.is_file() and text.encode() in each.read_bytes()]


@pytest.mark.parametrize(
    ("key_type", "bits"),
    [
        *(("ECDSAP256", 256), ("ECDSAP384", 384), ("ECDSAP521", 521)),
        *(("ED25519", None), ("RSA3072", 3072), ("RSA4096", 4096)),
    ],
)
def test_each_type_of_key_signs_its_request(key_type: str, bits: int | None) -> None:
    text, der = podkeys.generate(key_type)
    key = load_pem_private_key(text, None, unsafe_skip_rsa_key_validation=True)
    stub = x509.load_der_x509_csr(der)
    assert text.startswith(b"-----BEGIN PRIVATE") and getattr(key, "key_size", None) == bits
    assert stub.is_signature_valid and public_bytes(stub.public_key()) == public_bytes(key.public_key())


def test_a_pod_starts_with_its_certificate_and_its_key_stays_in_memory(
    play: Play, in_memory: dict[Path, int], caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario(world: World) -> None:
        wishes = {"maxExpirationSeconds": HOUR, "userAnnotations": {"a.io/b": "c"}}
        volume = await add_pod(world, {"podCertificate": CERTIFICATE["podCertificate"] | wishes})
        await until_event(world, "FailedMount", "credential bundle is not issued yet")
        request, pod = await pending(world), world.api.pod("web")
        assert not world.living() and await state(world) == ["not_yet_issued"]
        stub = x509.load_der_x509_csr(base64.b64decode(request["spec"].pop("stubPKCS10Request")))
        assert request["spec"] == {
            "signerName": SIGNER,
            "podName": "web",
            "podUID": o.uid(pod),
            "serviceAccountName": "default",
            "serviceAccountUID": o.uid(world.api.get(SERVICEACCOUNTS, "default", "default")),
            "nodeName": "worker-0",
            "nodeUID": o.uid(world.api.objects[NODE]),
            "maxExpirationSeconds": HOUR,
            "unverifiedUserAnnotations": {"a.io/b": "c"},
        }
        assert [each["uid"] for each in o.owner_references(request)] == [o.uid(pod)]
        key = await issue(world, volume)
        await world.until_ready("web")
        assert load_pem_private_key(key.encode(), None).public_key() == stub.public_key()
        assert (volume / "both").read_text() == key + (volume / "chain").read_text()
        assert await state(world) == ["fresh"]
        secret = key.splitlines()[1]
        assert volume in in_memory and files_with(world.root, secret) == files_with(volume, secret) != []
        assert secret not in f"{[vars(each) for each in caplog.records]} {world.api.history}"

    caplog.set_level(logging.DEBUG)
    play(scenario)


def test_with_a_group_others_cannot_read_the_key(play: Play) -> None:
    async def scenario(world: World) -> None:
        volume = await add_pod(world, CERTIFICATE, securityContext={"fsGroup": world.root.stat().st_gid})
        await issue(world, volume)
        assert stat.S_IMODE((volume / "key").stat().st_mode) == 0o640

    play(scenario)


def test_a_late_renewal_is_reported_and_brings_a_new_key(play: Play) -> None:
    async def scenario(world: World) -> None:
        volume, clock = await add_pod(world, CERTIFICATE), virtualtime.running_clock()
        first = await issue(world, volume)
        clock.jump(HOUR / 2 - 60)
        await asyncio.sleep(0.5)
        assert len(world.api.all(PODCERTIFICATEREQUESTS)) == 1
        clock.jump(1000)
        await until_event(world, "CertificateOverdueForRefresh")
        assert await state(world) == ["overdue_for_refresh"] and not world.api.events("CertificateExpired")
        clock.jump(1000)
        await until_event(world, "CertificateExpired")
        assert await state(world) == ["expired"] and (volume / "key").read_text() == first
        assert await issue(world, volume) != first and await state(world) == ["fresh"]

    play(scenario)


@pytest.mark.parametrize("kind", ["Denied", "Failed"])
def test_a_refusal_is_final(play: Play, kind: str) -> None:
    async def scenario(world: World) -> None:
        await add_pod(world, CERTIFICATE)
        world.api.put(PODCERTIFICATEREQUESTS, await pending(world) | {"status": podpki.decided(kind)})
        await until_event(world, kind, 'reason="Test", message="a test"')
        await until_event(world, "FailedMount", f"permanently {kind.lower()}")
        await asyncio.sleep(1)
        assert len(world.api.all(PODCERTIFICATEREQUESTS)) == 1 and await state(world) == [kind.lower()]
        assert not world.living()

    play(scenario)


def test_a_request_that_is_forbidden_or_deleted_is_made_again(play: Play) -> None:
    def forbid(method: str, path: str) -> None:
        if path.endswith("podcertificaterequests"):
            raise errors.status(403, "Forbidden", "not today")

    async def scenario(world: World) -> None:
        world.api.before = forbid
        volume = await add_pod(world, CERTIFICATE)
        await until_event(world, "FailedMount", "not today")
        watchers, world.api.before = world.api.watchers, lambda method, path: None
        request = await pending(world)
        await poll_async(lambda: world.api.watchers > watchers, 5)
        world.api.drop(PODCERTIFICATEREQUESTS, o.name(request), "default")
        await issue(world, volume)

    play(scenario)


def test_a_restarted_kubelet_keeps_the_files_until_it_has_new_ones(play: Play) -> None:
    async def scenario(world: World) -> None:
        volume = await add_pod(world, CERTIFICATE)
        first = await issue(world, volume)
        await world.until_ready("web")
        running = world.living()
        await world.restart()
        await pending(world)
        assert (volume / "key").read_text() == first
        assert await issue(world, volume) != first and world.living() == running

    play(scenario)


def test_a_key_is_never_written_without_a_tmpfs(play: Play, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(path: Path, size: int) -> None:
        raise PermissionError("may not mount")

    async def scenario(world: World) -> None:
        volume = await add_pod(world, CERTIFICATE)
        await sign(world)
        await until_event(world, "FailedMount", "may not mount")
        await asyncio.sleep(1)
        assert await state(world) == ["fresh"] and not list(volume.iterdir())

    monkeypatch.setattr(host, "mount_tmpfs", refuse)
    play(scenario)


def test_only_a_pod_with_these_sources_costs_watches(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.pod("plain")
        await world.until_ready("plain")
        idle = world.api.watchers
        assert not [path for _, path in world.api.requests if "certificates.k8s.io" in path]
        await add_pod(world, CERTIFICATE, {"clusterTrustBundle": {"name": "a", "path": "ca"}})
        await poll_async(lambda: world.api.watchers == idle + 2, 5)
        await world.api.delete_pod("web")
        await poll_async(lambda: world.api.watchers == idle, 5)
        assert await state(world) == []

    play(scenario)


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ({"name": "plain"}, [CA]),
        ({"name": "absent", "optional": True}, []),
        ({"signerName": SIGNER, "labelSelector": {}}, [CA, OTHER_CA]),
        ({"signerName": SIGNER, "labelSelector": {"matchLabels": {"live": "yes"}}}, [OTHER_CA]),
        ({"signerName": SIGNER, "optional": True}, []),
        ({"name": "absent"}, 'clustertrustbundle.certificates.k8s.io "absent" not found'),
        ({"signerName": "example.com/other", "labelSelector": {}}, "matched zero ClusterTrustBundles"),
    ],
)
def test_a_source_selects_its_bundles(play: Play, source: Object, expected: list[str] | str) -> None:
    async def scenario(world: World) -> None:
        world.api.put(CLUSTERTRUSTBUNDLES, podpki.bundle("plain", f"a comment\n{CA}"))
        world.api.put(CLUSTERTRUSTBUNDLES, podpki.bundle("s:a", CA + OTHER_CA, SIGNER))
        world.api.put(CLUSTERTRUSTBUNDLES, podpki.bundle("s:b", OTHER_CA, SIGNER, labels={"live": "yes"}))
        volume = await add_pod(world, {"clusterTrustBundle": source | {"path": "ca"}})
        if isinstance(expected, str):
            await until_event(world, "FailedMount", expected)
            return
        await world.until_ready("web")
        assert (volume / "ca").read_text() in ("".join(expected), "".join(reversed(expected)))

    play(scenario)


def test_a_changed_bundle_reaches_the_pod_at_once(play: Play) -> None:
    async def scenario(world: World) -> None:
        source = {"signerName": SIGNER, "labelSelector": {"matchLabels": {"a": "b"}}, "optional": True}
        volume = await add_pod(world, {"clusterTrustBundle": source | {"path": "ca"}})
        await world.until_ready("web")
        for text, label, expected in ((CA, "b", CA), (OTHER_CA, "b", OTHER_CA), (OTHER_CA, "c", "")):
            await asyncio.sleep(0.5)
            world.api.put(CLUSTERTRUSTBUNDLES, podpki.bundle("s:a", text, SIGNER, labels={"a": label}))
            await until_content(volume / "ca", expected)

    play(scenario)


def test_a_kubelet_without_the_gate_names_the_source(play: Play) -> None:
    async def scenario(world: World) -> None:
        await add_pod(world, CERTIFICATE)
        await until_event(world, "FailedMount", "'podCertificate' is not supported")
        assert not world.api.all(PODCERTIFICATEREQUESTS)

    with features.configured(["PodCertificateRequest=false"]):
        play(scenario)
