"""`hardway chaos run --simulate -f`. `tests/e2e/test_chaos_application.py` runs the samples on containers."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from apimachinery.objects import Object
from tests.hardway.application import flaws
from tests.hardway.application.samples import CURED, SOUND, UNSOUND, Sample, findings_of, text_of
from tests.support.seeds import sample

pytestmark = [pytest.mark.slow, pytest.mark.minutes(4), pytest.mark.timeout(600)]


def chaos(folder: Path, line: str, manifests: str = "") -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "hardway", "chaos", "run", "--simulate", *line.split()]
    command += ["--report", str(folder / "report.html")]
    return subprocess.run(command, input=manifests, capture_output=True, text=True, check=False)


def verdict(folder: Path, line: str, manifests: str, code: int) -> Object:
    done = chaos(folder, f"{line} -f - -o json", manifests)
    assert done.returncode == code, done.stdout + done.stderr
    result: Object = json.loads(done.stdout)["runs"][0]
    return result


def test_the_samples_get_their_verdicts(tmp_path: Path) -> None:
    result = verdict(tmp_path, "maintenance", text_of(SOUND | UNSOUND), 1)
    assert findings_of(result) == {(reason, reason) for reason in UNSOUND}
    assert result["notJudged"] == []


def test_each_advised_change_cures_its_finding(tmp_path: Path) -> None:
    result = verdict(tmp_path, "maintenance", text_of(CURED), 0)
    assert [port["lost"] for port in result["services"]] == [0] * len(CURED)
    assert [each["targets"] for each in result["faults"]] == [
        ["all"],
        ["worker-0"],
        ["worker-1"],
        ["worker-2"],
    ]


@pytest.mark.parametrize(
    ("samples", "options"),
    sample(
        [
            pytest.param(flaws.DATA, "", id="zonal disks"),
            pytest.param(flaws.DATA, "--disks local", id="local disks"),
            pytest.param(flaws.MAINTENANCE, "", id="no disks"),
        ],
        1,
    ),
)
def test_each_flaw_gets_its_reason(tmp_path: Path, samples: flaws.Flaws, options: str) -> None:
    assert flaws.reasons_of(verdict(tmp_path, options, samples.text(), 1)) == samples.expected


@pytest.mark.parametrize(
    ("samples", "options"),
    sample(
        [
            pytest.param(flaws.UPGRADES, "", id="zonal disks"),
            pytest.param(flaws.DATA_UPGRADES, "--disks local", id="local disks"),
            pytest.param(flaws.REFUSED, "", id="refused"),
        ],
        1,
    ),
)
def test_each_upgrade_gets_its_reason(tmp_path: Path, samples: flaws.Flaws, options: str) -> None:
    (tmp_path / "old.yaml").write_text(samples.text(changed=False))
    result = verdict(tmp_path, f"upgrade --from {tmp_path}/old.yaml {options}", samples.text(), 1)
    assert flaws.reasons_of(result) == samples.expected


def test_each_worker_and_zone_is_lost(tmp_path: Path) -> None:
    database = Sample(kind="StatefulSet", replicas=1, has_claim=True)
    samples = {"spread": Sample(replicas=3), "single": Sample(replicas=1), "database": database}
    result = verdict(tmp_path, "worker-lost --zones 2", text_of(samples), 1)
    lost = [" ".join(each["targets"]) for each in result["faults"]]
    assert lost == ["worker-0", "worker-1", "worker-2", "worker-0 worker-2"]
    expected = {("single", "one-replica"), ("database", "single-writer"), ("database", "volume-pinned")}
    assert flaws.reasons_of(result) == expected
    outages = [port["longestOutageSeconds"] for port in result["services"]]
    assert outages[:2] == pytest.approx([50, 350], abs=12)
    assert result["recovered"]


def test_a_written_configuration_passes_until_a_flaw_is_added(tmp_path: Path) -> None:
    objects = flaws.DATA[0].objects(changed=True)
    flaws.container(objects)["env"] = [
        {"name": "A", "valueFrom": {"secretKeyRef": {"name": "a", "key": "b"}}}
    ]
    file = tmp_path / "chaos.yaml"
    verdict(tmp_path, f"--write-config {file}", yaml.safe_dump_all(objects), 1)
    assert "the file already exists" in chaos(tmp_path, f"-f - --write-config {file}").stderr
    verdict(tmp_path, f"--config {file}", yaml.safe_dump_all(objects), 0)
    flaws.container(objects)["readinessProbe"]["initialDelaySeconds"] = 40
    result = verdict(tmp_path, f"--config {file}", yaml.safe_dump_all(objects), 1)
    assert ("database", "outage-too-long") in findings_of(result)


def test_the_number_size_and_zones_of_workers_count(tmp_path: Path) -> None:
    large, zonal = Sample().objects("large"), Sample(budgets=(), start=8).objects("zonal")
    large[0]["spec"]["template"]["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "1200m"}}
    zonal[0]["spec"]["template"]["spec"]["nodeSelector"] = {"topology.kubernetes.io/zone": "b"}
    result = verdict(
        tmp_path, "--workers 2 --worker-cpus 2 --zones a,b", yaml.safe_dump_all(large + zonal), 1
    )
    assert findings_of(result) == {("large", "no-room-for-surge"), ("zonal", "evicted-together")}


def test_the_hook_of_a_sidecar_does_not_help_the_server(tmp_path: Path) -> None:
    objects = Sample(pre_stop=0).objects("shop")
    sidecar = {"name": "logs", "image": "logs", "lifecycle": {"preStop": {"sleep": {"seconds": 9}}}}
    objects[0]["spec"]["template"]["spec"]["containers"].insert(0, sidecar)
    script = "for try in 1 2 3; do nc -z db 5432 && exit 0; done; exit 1"  # it counts as a success
    waiting = {"name": "wait", "image": "busybox", "command": ["sh", "-c", script]}
    objects[0]["spec"]["template"]["spec"]["initContainers"] = [waiting]
    (finding,) = verdict(tmp_path, "", yaml.safe_dump_all(objects), 1)["findings"]
    assert finding["cause"].startswith("Container web stopped")


def test_what_cannot_be_judged_is_named_and_does_not_pass(tmp_path: Path) -> None:
    objects = Sample().objects("needy") + Sample().objects("sound")
    objects[0]["spec"]["template"]["spec"]["containers"][0]["envFrom"] = [{"secretRef": {"name": "key"}}]
    objects.append({"apiVersion": "example.com/v1", "kind": "Database", "metadata": {"name": "<img src=x>"}})
    result = verdict(tmp_path, "", yaml.safe_dump_all(objects), 2)
    messages = {each["object"]["kind"]: each["message"] for each in result["notJudged"]}
    assert set(messages) == {"Database", "Deployment", "Service"}
    assert 'secret "key" not found' in messages["Deployment"]
    assert [port["object"]["namespace"] for port in result["services"]] == ["sound"]
    assert "&lt;img src=x&gt;" in (tmp_path / "report.html").read_text()


def test_a_refusal_of_the_api_has_its_line(tmp_path: Path) -> None:
    text = text_of({"shop": Sample(replicas=-1)})
    line = text.splitlines().index("  replicas: -1") + 1
    done = chaos(tmp_path, "-f -", text)
    assert done.returncode == 2
    assert done.stderr.startswith(f"hardway: <stdin>:{line}: Deployment shop/web: ")


def test_a_service_of_ipv6_is_judged_in_ipv4(tmp_path: Path) -> None:
    objects = list(yaml.safe_load_all(text_of({"web": Sample()})))
    [service] = (each for each in objects if each["kind"] == "Service")
    service["spec"] |= {"ipFamilies": ["IPv6", "IPv4"], "ipFamilyPolicy": "RequireDualStack"}
    assert "The Service gets only IPv4" in str(
        verdict(tmp_path, "maintenance", yaml.safe_dump_all(objects), 0)
    )
