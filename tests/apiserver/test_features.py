"""Feature gates and `--emulated-version` change what the server does."""

from __future__ import annotations

from pathlib import Path

import pytest

import apiserver
from componentbase import gates
from pki.selfsigned import serving_pair
from tests.apiserver.gatedsteps import observe_gates
from tests.apiserver.harness import PODS, Harness, run

SINCE_1_36 = {
    *("ComponentFlagz", "ComponentStatusz", "MutatingAdmissionPolicy", "RelaxedServiceNameValidation"),
    *("MutablePodResourcesForSuspendedJobs", "MutableSchedulingDirectivesForSuspendedJobs"),
    "StrictIPCIDRValidation",
}
ALL_OFF = "--feature-gates=" + ",".join(f"{name}=false" for name in gates.SWITCHABLE)


@pytest.mark.parametrize(
    ("flags", "off", "minor"),
    [
        ("", set(), "36"),
        (ALL_OFF, set(gates.SWITCHABLE), "36"),
        (
            "--emulated-version=kube=1.35 --feature-gates=ComponentFlagz=true",
            SINCE_1_36 - {"ComponentFlagz"},
            "35",
        ),
    ],
    ids=["default", "off", "emulated"],
)
def test_gates_change_behaviour(tmp_path: Path, flags: str, off: set[str], minor: str) -> None:
    async def body(api: Harness) -> None:
        observed = await observe_gates(api.client)
        assert observed == {name: name not in off for name in observed}
        assert (await api.ok("GET", "/version"))["emulationMinor"] == minor

    (tmp_path / "key").write_bytes(serving_pair("signer")[1])
    run(
        body,
        "--service-account-issuer=i",
        f"--service-account-signing-key-file={tmp_path}/key",
        *flags.split(),
    )


def test_gates_of_streams_and_impersonation() -> None:
    async def body(api: Harness) -> None:
        for path, protocol in (("exec", "v5.channel.k8s.io"), ("portforward", "SPDY/3.1+portforward.k8s.io")):
            headers = {"sec-websocket-protocol": protocol}
            await api.fails(400, "BadRequest", "GET", f"{PODS}/absent/{path}", headers=headers)
        headers = {"sec-websocket-protocol": "v5.channel.k8s.io, v4.channel.k8s.io"}
        await api.fails(404, "NotFound", "GET", f"{PODS}/absent/exec", headers=headers)
        status = await api.fails(403, "Forbidden", "GET", PODS, user="a", headers={"impersonate-user": "b"})
        assert 'cannot impersonate resource "users"' in status["message"]

    run(body, ALL_OFF)


def test_the_server_reads_each_gate_that_it_lets_users_switch() -> None:
    source = "".join(path.read_text() for path in Path(apiserver.__file__).parent.rglob("*.py"))
    assert [name for name in gates.SWITCHABLE if f'"{name}"' not in source] == []


@pytest.mark.parametrize(
    ("flag", "accepted", "noted"),
    [
        ("ContainerCheckpoint=true", True, True),
        ("ContainerCheckpoint=false", True, False),
        ("KubeletCgroupDriverFromCRI=true", True, False),
        ("KubeletCgroupDriverFromCRI=false", True, True),
        ("kube:GangScheduling=0", True, False),
        ("GangScheduling=true", False, False),
        ("WatchList=false", True, False),
        ("WatchListClient=false", True, False),
        ("WatchList=no", False, False),
        ("ComponentFlagz=false", False, False),
    ],
)
def test_what_the_other_daemons_accept(flag: str, accepted: bool, noted: bool) -> None:
    given = gates.parse([flag])
    ((name, value),) = given.items()
    assert (gates.accepts(name, value), bool(gates.notes(given))) == (accepted, noted)
