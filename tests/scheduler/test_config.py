"""KubeSchedulerConfiguration: supported values, and errors that name unsupported ones."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from scheduler import app
from scheduler.config import API_VERSION, Configuration, load, parse
from scheduler.pluginargs import ConfigError

BASE = {"apiVersion": API_VERSION, "kind": "KubeSchedulerConfiguration"}


def test_defaults() -> None:
    config = parse(BASE)
    assert [profile.scheduler_name for profile in config.profiles] == ["default-scheduler"]
    assert config.leader_election.leader_elect
    assert config.leader_election.lease_duration == 15.0
    assert {plugin.name: weight for plugin, weight in config.profiles[0].scores}["TaintToleration"] == 3


def test_profiles_choose_plugins_and_weights() -> None:
    plugins = {
        "score": {"disabled": [{"name": "*"}], "enabled": [{"name": "ImageLocality", "weight": 7}]},
        "filter": {"disabled": [{"name": "NodePorts"}]},
    }
    config = parse(
        {
            **BASE,
            "profiles": [
                {"schedulerName": "mine", "plugins": plugins},
                {"schedulerName": "default-scheduler"},
            ],
        }
    )
    mine, default = config.profiles
    assert [(plugin.name, weight) for plugin, weight in mine.scores] == [("ImageLocality", 7)]
    assert "NodePorts" not in [plugin.name for plugin in mine.filters]
    assert "NodePorts" in [plugin.name for plugin in default.filters]


@pytest.mark.parametrize(
    ("change", "named"),
    [
        ({"apiVersion": "v1"}, "apiVersion"),
        ({"extenders": [{"urlPrefix": "http://127.0.0.1"}]}, "extenders"),
        ({"parallelism": 0}, "parallelism"),
        ({"percentageOfNodesToScore": 101}, "percentageOfNodesToScore"),
        ({"profiles": [{"percentageOfNodesToScore": -1}]}, "profiles[0].percentageOfNodesToScore"),
        ({"podInitialBackoffSeconds": 11}, "podMaxBackoffSeconds"),
        ({"profiles": [{"pluginConfig": [{"name": "Nope"}]}]}, "pluginConfig[0].name: unknown plugin 'Nope'"),
        ({"profiles": [{"plugins": {"reverse": {}}}]}, "profiles[0].plugins.reverse"),
        (
            {"profiles": [{"plugins": {"bind": {"enabled": [{"name": "NodePorts"}]}}}]},
            "plugins.bind: plugin 'NodePorts' has no part in this extension point",
        ),
        (
            {"profiles": [{"plugins": {"bind": {"disabled": [{"name": "*"}]}}}]},
            "plugins.bind: needs a plugin",
        ),
        ({"profiles": [{"plugins": {"filter": {"enabled": [{"name": "Nope"}]}}}]}, "unknown plugin 'Nope'"),
        ({"profiles": [{"schedulerName": "a"}] * 2}, "unique"),
        ({"profiles": [{"schedulerName": "a"}, {}]}, "profiles[1].schedulerName: required"),
        ({"profiles": [{"pluginConfig": [{"name": "NodeAffinity"}] * 2}]}, "repeated config"),
        ({"profiles": [{"plugins": {"filter": {"enabled": [{"name": "NodeName"}] * 2}}}]}, "listed twice"),
        ({"profiles": [{"schedulerName": ""}]}, "profiles[0].schedulerName: required"),
        ({"profiles": [{"plugins": {"placementScore": {"enabled": [{"name": "X"}]}}}]}, "groups of pods"),
        ({"clientConnection": {"burst": -1}}, "clientConnection.burst"),
        ({"leaderElection": {"retryPeriod": "-1s"}}, "leaderElection.retryPeriod"),
        ({"leaderElection": {"leaseDuration": "soon"}}, "leaderElection"),
        ({"leaderElection": {"resourceLock": "configmaps"}}, "leaderElection.resourceLock"),
        ({"clientConnection": {"contentType": "x"}}, "clientConnection.contentType"),
    ],
)
def test_what_is_not_supported_is_named(change: dict[str, Any], named: str, tmp_path: Path) -> None:
    (tmp_path / "file").write_text(json.dumps({**BASE, **change}))
    with pytest.raises(ConfigError) as refused:
        load(tmp_path / "file")
    assert named in str(refused.value)


@pytest.mark.parametrize(
    "change",
    [
        {"parallelism": 16, "percentageOfNodesToScore": 0, "extenders": []},
        {"percentageOfNodesToScore": 50, "delayCacheUntilActive": False},
        {"enableProfiling": True, "enableContentionProfiling": True},
        {"profiles": [{"plugins": {"placementGenerate": {}, "placementScore": {}}}]},
        {"leaderElection": {"resourceLock": "", "leaseDuration": "0s"}},
        {"podInitialBackoffSeconds": 1, "podMaxBackoffSeconds": 10},
        {
            "clientConnection": {
                "contentType": "application/vnd.kubernetes.protobuf",
                "acceptContentTypes": "",
            }
        },
        {"profiles": [{"pluginConfig": [{"name": "DynamicResources", "args": {"filterTimeout": "10s"}}]}]},
        {"profiles": [{"plugins": {"preFilter": {"enabled": [{"name": "NodeResourcesFit"}]}, "bind": {}}}]},
    ],
)
def test_defaults_that_are_spelled_out_change_nothing(change: dict[str, Any]) -> None:
    assert summary(parse({**BASE, **change})) == summary(parse(BASE))


def summary(config: Configuration) -> object:
    profile = config.profiles[0]
    checks = [plugin.name for plugin in (*profile.pre_filters, *profile.filters)]
    return checks, [(plugin.name, weight) for plugin, weight in profile.scores], config.backoff


@pytest.mark.slow
@pytest.mark.needs("kube-scheduler")
def test_the_configuration_that_kube_scheduler_writes_is_our_default(tmp_path: Path) -> None:
    flags = ["--master=http://127.0.0.1:1", "--secure-port=0", f"--write-config-to={tmp_path / 'config'}"]
    subprocess.run(["kube-scheduler", *flags], check=True, capture_output=True, timeout=60)
    # 1.34 does not score devices yet, and writes no weight for them. 1.36 has 2 (default_plugins.go).
    written = (tmp_path / "config").read_text()
    weight = "name: DynamicResources\n        weight: "
    (tmp_path / "config").write_text(written.replace(weight + "0", weight + "2"))
    assert summary(load(tmp_path / "config")) == summary(parse(BASE))


@pytest.mark.parametrize(("given", "weight"), [({}, 1), ({"weight": 0}, 1), ({"weight": 5}, 5)])
def test_a_score_that_is_enabled_loses_its_default_weight(given: dict[str, int], weight: int) -> None:
    plugins = {"score": {"enabled": [{"name": "TaintToleration", **given}]}}
    scores = parse({**BASE, "profiles": [{"plugins": plugins}]}).profiles[0].scores
    assert {plugin.name: weight for plugin, weight in scores}["TaintToleration"] == weight


def test_flags_override_the_leader_election_of_a_file(tmp_path: Path) -> None:
    (tmp_path / "file").write_text(
        "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\nparallelism: 4\n"
        "leaderElection: {resourceName: mine, retryPeriod: 3s}"
    )
    flags = [f"--config={tmp_path}/file", "--kubeconfig=k", "--leader-elect-retry-period=1s"]
    made = app.configuration(app.declare_flags().parse(flags))
    assert (made.leader_election.resource_name, made.leader_election.retry_period) == ("mine", 1.0)
    assert made.notes == ("parallelism changes nothing: nodes are scored in one thread",)
