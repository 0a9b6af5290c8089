"""The real kube-apiserver gives the outcomes that the quick tests expect of our optional plugins."""

from __future__ import annotations

import contextlib
import re
import subprocess
from pathlib import Path

import pytest

from apiserver.admission import plugins
from componentbase import version
from tests.apiserver.admission.optionalplugins import FLOOD, STEPS, configured
from tests.real import servers
from tests.real.access.client import Client, User, wait_for
from tests.support.needs import version_of

pytestmark = [pytest.mark.slow, pytest.mark.needs("kube-apiserver")]


def test_the_outcomes_are_those_of_kube_apiserver(tmp_path: Path) -> None:
    with (
        configured(tmp_path) as flags,
        servers.real(tmp_path / "real", *flags) as server,
        contextlib.closing(Client(server, tmp_path / "unused")) as api,
    ):
        for step in STEPS:
            if step.user:
                wait_for(
                    lambda: api.allows(
                        User("operator"), verb="create", resource="configmaps", namespace="new"
                    )
                )
            response, document = api.send(
                step.method, step.path, step.body, User(step.user) if step.user else None
            )
            step.check(response.status, document)
        documents = [api.send("POST", FLOOD.path, FLOOD.body)[1] for _ in range(10)]
        refused = next(document for document in documents if document["kind"] == "Status")
        FLOOD.check(refused["code"], refused)


def test_all_its_plugins_are_known() -> None:
    text = subprocess.run(["kube-apiserver", "-h"], capture_output=True, text=True, check=True).stdout
    names = re.findall(r"list of admission plugins: ([\w, ]+)", text)[0].split(", ")
    assert len(names) > 30 and plugins.unknown(names, []) == []
    if version_of("kube-apiserver") == (1, version.MINOR):
        assert set(names) == {plugin.__name__ for plugin in plugins.ORDER} | plugins.GATED_OFF.keys()
        by_default = re.findall(r"default enabled ones \(([\w, ]+)\)", text)[0].split(", ")
        ours = [plugin.__name__ for plugin in plugins.ORDER if plugin.__name__ not in plugins.DEFAULT_OFF]
        assert [name for name in by_default if name not in plugins.GATED_OFF] == ours
