"""The policies of our add-ons act alike on our API server and on the real one, which a topology can run."""

from __future__ import annotations

from pathlib import Path

import pytest

from deploy import addons
from tests.deploy.addonvalues import VALUES
from tests.e2e.cluster import eventually, run
from tests.real import servers

pytestmark = pytest.mark.needs("kube-apiserver", "kubectl")
OF_A_POD = '{"subjects": [{"kind": "ServiceAccount", "name": "mine", "namespace": "default"}]}'
# Commands in kube-system, each with whether it collides with an add-on.
COMMANDS = [
    (["create", "deployment", "metrics-server", "--image=mine"], True),
    (["create", "deployment", "metrics-server", "--image=mine", "--namespace=default"], False),
    (["set", "selector", "service", "metrics-server", "app=mine"], True),
    (["label", "service", "metrics-server", "team=mine"], False),
    (["patch", "clusterrolebinding", "system:metrics-server", "--patch", OF_A_POD], True),
    (["label", "rolebinding", "metrics-server-auth-reader", "team=mine"], False),
    (["create", "configmap", "local-path-config"], True),
    (["create", "configmap", "other"], False),
]


@pytest.mark.parametrize("side", ["ours", "real"])
def test_only_a_collision_names_the_remedy(side: str, tmp_path: Path) -> None:
    with getattr(servers, side)(tmp_path) as server:
        kubectl = ["kubectl", f"--kubeconfig={server.admin}", "--namespace=kube-system"]
        for name in ("30-local-path", "30-metrics-server"):
            run([*kubectl, "create", "--validate=false", "-f", "-"], stdin=addons.render(name, VALUES))

        def collides(command: list[str]) -> bool:
            return "hardway addons remove" in run([*kubectl, *command, "--dry-run=server"], code=None)

        eventually("the policies are in force", lambda: collides(COMMANDS[0][0]))
        assert [(command, collides(command)) for command, _ in COMMANDS] == COMMANDS
