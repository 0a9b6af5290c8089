"""The list of steps has everything that the bring-up does, exactly once."""

from __future__ import annotations

from pathlib import Path

import pytest

from deploy import addons
from deploy.addons.table import ADDONS
from deploy.bringup.plan import Plan
from deploy.plan import configs, steps
from deploy.plan.configs import CNI_CONF, Machine
from deploy.plan.state import State
from deploy.plan.steps import STEPS, StepError
from deploy.topology import TOPOLOGIES, Host, load
from deploy.topology.fields import UNITS
from hardway.labs import text
from pki.layout import Part, generate

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
MACHINE = Machine(restrict_oom=False)


@pytest.mark.parametrize("host", TOPOLOGY.hosts, ids=lambda host: host.name)
def test_every_file_and_unit_belongs_to_one_step(host: Host, tmp_path: Path) -> None:
    inventory = generate(tmp_path, TOPOLOGY.cluster_names())
    rendered = configs.files_for(TOPOLOGY, host, MACHINE)
    for path in (*rendered, *inventory.host_files(host.name), CNI_CONF):
        assert steps.of_file(path) in STEPS


def test_every_add_on_and_part_of_the_pki_belongs_to_one_step() -> None:
    assert list(ADDONS) == sorted(path.stem for path in addons.DIRECTORY.glob("*.yaml"))
    assert all(addon.step in STEPS for addon in ADDONS.values())
    assert [step.makes for step in STEPS if step.makes is not None] == list(Part)


def test_what_belongs_to_no_step_is_refused() -> None:
    with pytest.raises(StepError, match=r"/etc/new\.conf belongs to 0 bring-up steps"):
        steps.of_file("/etc/new.conf")
    with pytest.raises(StepError, match="unit newd"):
        steps.of_unit("newd")


def test_steps_come_in_the_order_of_their_labs() -> None:
    numbers = [step.lab for step in STEPS]
    assert numbers == sorted(set(numbers))
    titles = {lab.number: lab.title.lower() for lab in text.select("build")}
    for step in STEPS:
        if step.lab in titles:
            assert step.name.split()[0].lower().rstrip("s") in titles[step.lab]


def test_a_part_of_the_steps_plans_a_part_of_the_files(tmp_path: Path) -> None:
    state = State("lab", tmp_path)
    generate(tmp_path, TOPOLOGY.cluster_names())
    host = TOPOLOGY.host("controller-0")

    def planned(upto: int) -> set[str]:
        run = Plan(TOPOLOGY, state, steps=steps.before(upto))
        return {*run.files(host, MACHINE), *(unit.name for unit in run.units(host))}

    everything = planned(99)
    units = UNITS[host.role]
    assert everything == {*Plan(TOPOLOGY, state).files(host, MACHINE), *units}
    assert planned(2) == set()
    assert planned(3) == {
        "/etc/hostname",
        "/etc/machine-id",
        "/etc/hosts",
        "/etc/resolv.conf",
        "/etc/hardway/host.env",
    }
    assert "etcdlite" not in planned(6) and "etcdlite" in planned(7)
    assert planned(7) < planned(8) <= everything


def test_a_part_of_the_pki_is_made_alone(tmp_path: Path) -> None:
    names = TOPOLOGY.cluster_names()
    generate(tmp_path, names, parts=(Part.CERTIFICATES,))
    assert not list((tmp_path / "pki").glob("*.kubeconfig"))
    assert not (tmp_path / "pki" / "encryption-config.yaml").exists()
    rest = generate(tmp_path, names)
    assert rest.changed and all("kubeconfig" in line or "encryption" in line for line in rest.changed)
