"""Audit logging: the events that a policy selects, their content, and the log file."""

from __future__ import annotations

import asyncio
import json
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from apiserver.auth.authorize import Attributes
from apiserver.request.user import User
from apiserver.rest import auditpolicy
from apiserver.rest.auditlog import AuditLog
from componentbase.flags import parse_duration
from componentbase.logrotation import MEGABYTE
from tests.apiserver.harness import CONFIG_MAPS, Harness, config_map, harness, run

POLICY = """
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- {level: None, users: [quiet]}
- {level: None, nonResourceURLs: ["/healthz*", /version]}
- {level: Metadata, userGroups: [auditors], verbs: [get]}
- level: RequestResponse
  resources: [{resources: [configmaps], resourceNames: [a]}]
  omitManagedFields: true
- level: Request
  namespaces: [default]
  resources: [{resources: ["pods/*", "*/scale"]}]
  omitStages: [Panic]
- {level: Metadata, resources: [{group: apps}]}
"""


@pytest.fixture
def policy(tmp_path: Path) -> Path:
    path = tmp_path / "policy.yaml"
    path.write_text(POLICY)
    return path


@pytest.mark.parametrize(
    ("wanted", "level"),
    [
        (Attributes(User("quiet"), "get", resource="configmaps", name="a"), "None"),
        (Attributes(User("u"), "get", path="/healthz/etcd"), "None"),
        (Attributes(User("u"), "get", path="/metrics"), "None"),
        (Attributes(User("u", ("auditors",)), "get", path="/metrics"), "Metadata"),
        (Attributes(User("u", ("auditors",)), "list", resource="secrets"), "None"),
        (Attributes(User("u"), "get", resource="configmaps", name="a"), "RequestResponse"),
        (Attributes(User("u"), "get", resource="configmaps", name="b"), "None"),
        (Attributes(User("u"), "get", resource="pods", namespace="default", subresource="log"), "Request"),
        (Attributes(User("u"), "get", resource="pods", namespace="other", subresource="log"), "None"),
        (Attributes(User("u"), "get", "apps", "deployments", "default", subresource="scale"), "Metadata"),
    ],
)
def test_the_first_rule_that_matches_decides(policy: Path, wanted: Attributes, level: str) -> None:
    record = auditpolicy.load(str(policy)).record(wanted)
    assert record.level == level
    if level == "Request":
        assert record.omitted == {"RequestReceived", "Panic"}


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("kind: Pod", "kind must be Policy"),
        ("{kind: Policy, apiVersion: audit.k8s.io/v1beta1}", "apiVersion must be"),
        ("{kind: Policy, apiVersion: audit.k8s.io/v1, rules: []}", "at least one rule"),
        ("{kind: Policy, apiVersion: audit.k8s.io/v1, rules: [{level: All}]}", "rules[0].level"),
        ("{kind: Policy, apiVersion: audit.k8s.io/v1, rules: [{level: None, users: a}]}", "must be a list"),
        (
            "{kind: Policy, apiVersion: audit.k8s.io/v1, rules: [{level: None, nonResourceURLs: [/a*b]}]}",
            "at its end only",
        ),
    ],
)
def test_a_policy_that_cannot_be_used_reports_why(tmp_path: Path, text: str, why: str) -> None:
    path = tmp_path / "policy.yaml"
    path.write_text(text)
    with pytest.raises(auditpolicy.PolicyError) as error:
        auditpolicy.load(str(path))
    assert why in str(error.value) and str(path) in str(error.value)


def test_events_hold_what_their_level_selects(tmp_path: Path, policy: Path) -> None:
    log = tmp_path / "audit.log"

    async def body() -> None:
        async with harness(f"--audit-log-path={log}", f"--audit-policy-file={policy}") as api:
            await api.ok("POST", CONFIG_MAPS, config_map("b", secret="x"))
            await api.ok("POST", CONFIG_MAPS, config_map("a", x="1"))
            acting = {"impersonate-user": "alice", "impersonate-group": "system:masters"}
            await api.ok("GET", f"{CONFIG_MAPS}/a?pretty=false", headers=acting)
            await api.fails(403, "Forbidden", "GET", f"{CONFIG_MAPS}/a", user="eve")

    asyncio.run(body())
    events = [json.loads(line) for line in log.read_text().splitlines()]
    events = [event for event in events if event["objectRef"].get("name") == "a"]
    read, refused = events
    assert log.stat().st_mode & 0o777 == 0o600
    assert read["level"] == "RequestResponse" and read["stage"] == "ResponseComplete"
    assert read["requestURI"] == f"{CONFIG_MAPS}/a?pretty=false"
    assert (read["user"]["username"], read["impersonatedUser"]["username"]) == ("admin", "alice")
    assert (
        read["responseObject"]["data"] == {"x": "1"}
        and "managedFields" not in read["responseObject"]["metadata"]
    )
    assert read["responseStatus"] == {"metadata": {}, "code": 200}
    assert read["annotations"]["authorization.k8s.io/decision"] == "allow"
    assert (refused["responseStatus"]["code"], refused["responseStatus"]["reason"]) == (403, "Forbidden")
    assert refused["annotations"]["authorization.k8s.io/decision"] == "forbid"


def test_without_a_policy_every_request_is_one_line_of_metadata(tmp_path: Path) -> None:
    log = tmp_path / "audit.log"

    async def body() -> None:
        async with harness(f"--audit-log-path={log}") as api:
            await api.ok("POST", CONFIG_MAPS, config_map("a", x="1"))

    asyncio.run(body())
    (event,) = [json.loads(line) for line in log.read_text().splitlines()]
    assert event["level"] == "Metadata" and "requestObject" not in event
    assert event["objectRef"] == {
        "resource": "configmaps",
        "namespace": "default",
        "name": "a",
        "apiVersion": "v1",
    }


def test_a_full_file_is_rotated_and_old_ones_go(tmp_path: Path) -> None:
    moments = iter(range(0, 10 * 86400, 86400))
    now = 0.0
    log = AuditLog(str(tmp_path / "a.log"), megabytes=1, backups=2, days=5, now=lambda: now)
    other = tmp_path / "a-other.log"
    other.write_text("")
    line = b"x" * (MEGABYTE // 2) + b"\n"
    for moment in moments:
        now = float(moment)
        assert log.write(line)
    kept = sorted(each.name for each in tmp_path.iterdir())
    assert kept == ["a-1970-01-09T00-00-00.000.log", "a-1970-01-10T00-00-00.000.log", "a-other.log", "a.log"]


def test_a_deleted_file_comes_back_at_the_next_rotation(tmp_path: Path) -> None:
    log = AuditLog(str(tmp_path / "a.log"), megabytes=1)
    assert log.write(bytes(MEGABYTE))
    (tmp_path / "a.log").unlink()
    assert log.write(b"new")
    log.close()
    assert (tmp_path / "a.log").read_bytes() == b"new"


def test_a_missing_folder_is_made_at_the_start_and_at_a_rotation(tmp_path: Path) -> None:
    file = tmp_path / "kubernetes/audit/audit.log"
    log = AuditLog(str(file), megabytes=1)
    assert log.write(bytes(MEGABYTE))
    assert [folder.stat().st_mode & 0o777 for folder in file.parents[:2]] == [0o700, 0o700]
    shutil.rmtree(file.parent)
    assert log.write(b"new")
    log.close()
    assert file.read_bytes() == b"new"


def test_a_full_disk_changes_no_response() -> None:
    log = AuditLog("/dev/full")
    assert log.write(b"x") is False

    async def body(mode: str, code: int) -> None:
        async with harness("--audit-log-path=/dev/full", f"--audit-log-mode={mode}") as api:
            assert (await api.call("POST", CONFIG_MAPS, config_map("a"))).status_code == code

    asyncio.run(body("blocking", 201))


MERGE = {"content-type": "application/merge-patch+json"}


def test_a_patch_is_recorded_whatever_its_body(tmp_path: Path, policy: Path) -> None:
    log = tmp_path / "audit.log"
    codes = {b'{"items": 1}': 200, b'{"items": [1, {"metadata": 1}]}': 200, b"{unfinished": 400}

    async def test(api: Harness) -> None:
        await api.ok("POST", CONFIG_MAPS, config_map("a"))
        for body in codes:
            await api.call("PATCH", f"{CONFIG_MAPS}/a", body, headers=MERGE)

    run(test, f"--audit-log-path={log}", f"--audit-policy-file={policy}")
    events = map(json.loads, log.read_text().splitlines())
    assert [event["responseStatus"]["code"] for event in events] == list(codes.values())


def test_a_slow_request_has_its_latency(tmp_path: Path) -> None:
    log = tmp_path / "audit.log"

    async def slow_body() -> AsyncIterator[bytes]:
        yield b"{"
        await asyncio.sleep(0.75)
        yield b"}"

    async def test(api: Harness) -> None:
        await api.client.patch(f"{CONFIG_MAPS}/a", content=slow_body(), headers=MERGE)

    run(test, f"--audit-log-path={log}")
    assert parse_duration(json.loads(log.read_text())["annotations"]["apiserver.latency.k8s.io/total"]) > 0.5
