"""The files that machines get, checked by the programs that read them there."""

from __future__ import annotations

import shlex
import subprocess
from pathlib import Path

import pytest
import yaml

from deploy import topology
from deploy.machines import plan
from deploy.machines.installer.machine import RESOLVER
from deploy.systemd import DIRECTORY
from deploy.systemd.unitfile import command_line
from tests.deploy.machinetopology import DOCUMENT, FAR, NETWORK, VALUES
from tests.support import systemd

OVERLAY = topology.parse({**DOCUMENT, "network": {**NETWORK, "podNetwork": "overlay"}})
ROLES = ("controller-0", "worker-0", "balancer")


def rendered(name: str) -> dict[str, str]:
    return {
        path: text.decode() for path, (text, _) in plan.files(OVERLAY, OVERLAY.host(name), VALUES).items()
    }


@pytest.mark.parametrize("name", ROLES)
def test_a_service_has_its_units_command_line_and_otherwise_only_settings(name: str) -> None:
    for unit in plan.units(OVERLAY, OVERLAY.host(name)):
        lines = plan.service(unit).replace("\\\n", " ").splitlines()
        assert [line for line in lines if line.startswith((" ", "-"))] == []
        commands = [line.partition("=")[2] for line in lines if line.startswith("ExecStart=")]
        assert [tuple(shlex.split(command)) for command in commands] == [command_line(unit)]


def test_systemd_would_complain(tmp_path: Path) -> None:
    (unit := tmp_path / "wrong.service").write_text("[Service]\nExecStart=/bin/true\nMisspelt=1\n")
    assert "Misspelt" in systemd.verify([unit]).stderr


def test_systemd_has_no_complaint(tmp_path: Path) -> None:
    services = {path: text for name in ROLES for path, text in rendered(name).items() if DIRECTORY in path}
    for path, text in services.items():
        (tmp_path / Path(path).name).write_text(text)
    done = systemd.verify(tmp_path.iterdir())
    assert len(services) > 10 and done.returncode == 0, done.stderr
    assert [line for line in done.stderr.splitlines() if str(tmp_path) in line] == []


@pytest.mark.parametrize("name", ROLES)
def test_the_rotation_names_each_log(name: str) -> None:
    names = rendered(name)["/etc/logrotate.d/hardway"].partition(" {\n")[0].split()
    assert names == [f"/var/log/{unit.name}.log" for unit in plan.units(OVERLAY, OVERLAY.host(name))]


@pytest.mark.needs("logrotate")
def test_logrotate_rotates_each_log(tmp_path: Path) -> None:
    (tmp_path / "rules").write_text(
        rendered("worker-0")["/etc/logrotate.d/hardway"].replace("/var/log", str(tmp_path))
    )
    (tmp_path / "rules").chmod(0o644)
    names = [unit.name for unit in plan.units(OVERLAY, OVERLAY.host("worker-0"))]
    for name in names:
        (tmp_path / f"{name}.log").write_text("a line\n")
    command = ["logrotate", "--force", "--state", str(tmp_path / "status"), str(tmp_path / "rules")]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert {path.name for path in tmp_path.glob("*.1")} == {f"{name}.log.1" for name in names}


def test_the_kubelet_reads_the_resolver_that_the_installer_chooses() -> None:
    assert yaml.safe_load(rendered("worker-0")["/etc/kubernetes/kubelet-config.yaml"])["resolvConf"] == str(
        RESOLVER
    )


@pytest.mark.parametrize(
    ("change", "value"),
    [({}, "false"), ({"flags": {"lease-reads": True}}, "true"), ({"exec": "etcd"}, None)],
)
def test_reads_by_lease_are_off_unless_the_topology_asks(
    change: dict[str, object], value: str | None
) -> None:
    far = topology.parse({**DOCUMENT, "units": {"etcdlite": change}}) if change else FAR
    assert plan.units(far, far.host("controller-0"))[0].flags.get("lease-reads") == value
