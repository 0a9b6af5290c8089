"""Each old Python name leads to the new one, and says so. The part `released` checks that none is missing."""

from __future__ import annotations

import importlib
import sys
from pathlib import Path

import pytest

from componentbase import deprecated
from deploy import topology
from deploy.plan.state import State
from hardway.chaos.cluster import Cluster
from scheduler import framework


@pytest.mark.parametrize(("old", "new"), deprecated.MOVED_MODULES.items())
def test_a_moved_module_warns_at_the_line_that_imports_it(old: str, new: str) -> None:
    sys.modules.pop(old, None)
    with pytest.warns(DeprecationWarning) as warned:
        __import__(old)
    assert (str(warned[-1].message), warned[-1].filename) == (f"{old} is deprecated: use {new}", __file__)


def test_a_renamed_class_is_the_new_one() -> None:
    with pytest.warns(DeprecationWarning, match="use scheduler.framework.FilterResult") as warned:
        assert framework.Verdict is framework.FilterResult
    assert warned[0].filename == __file__
    assert not hasattr(framework, "Verdikt")


def test_old_arguments_and_members_work(tmp_path: Path) -> None:
    file = topology.TOPOLOGIES / "lab.yaml"
    with pytest.warns(DeprecationWarning) as warned:
        active = importlib.import_module("deploy.chaos.active")
        lab = importlib.import_module("deploy.chaos.lab").Lab(
            topology.load(file), State("old", tmp_path), file
        )
        assert isinstance(lab, Cluster)
        assert active.active(lab=lab) == []
        assert active.Handle(lab, ()).lab is lab
        assert lab.store_leader == lab.etcd_leader
    advice = {str(warning.message).partition(": use ")[2] for warning in warned}
    assert {"hardway.chaos.cluster.Cluster", "Handle.cluster", "Cluster.etcd_leader"} <= advice
