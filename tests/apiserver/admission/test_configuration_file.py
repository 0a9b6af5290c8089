"""The plugins that are off by default, and their configuration file."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from apiserver.admission import plugins
from apiserver.admission.lifecycle import NamespaceExists
from apiserver.admission.optional import AlwaysDeny
from apiserver.app import main
from tests.apiserver.admission.bench import admit, call, context, named
from tests.apiserver.admission.optionalplugins import FLOOD, STEPS, configured
from tests.apiserver.harness import PODS, Harness, pod, run

HEAD = "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\nplugins: "


def test_the_plugins_decide_as_kube_apiservers_do(tmp_path: Path) -> None:
    async def body(api: Harness) -> None:
        for step in STEPS:
            response = await api.call(step.method, step.path, step.body, user=step.user)
            step.check(response.status_code, response.json())
        responses = [await api.call("POST", FLOOD.path, FLOOD.body) for _ in range(10)]
        assert responses[0].is_success and responses[1].is_success
        refused = next(response for response in responses if response.is_error)
        FLOOD.check(refused.status_code, refused.json())
        await api.ok("POST", f"{FLOOD.path}?dryRun=All", FLOOD.body)

    with configured(tmp_path) as flags:
        run(body, *flags)


def test_the_old_form_of_the_file_and_a_dead_backend(tmp_path: Path) -> None:
    async def body(api: Harness) -> None:
        status = await api.fails(403, "Forbidden", "POST", PODS, pod("p"))
        assert '/scan?timeout=30s": dial tcp ' in status["message"]
        assert status["message"].endswith("connect: connection refused")

    with configured(tmp_path) as (_, disabled, file):
        policy = {"imagePolicy": {"kubeConfigFile": str(tmp_path / "backend")}}
        (tmp_path / "admission").write_text(json.dumps(policy))
    run(body, "--enable-admission-plugins=ImagePolicyWebhook", disabled, file)


@pytest.mark.parametrize(
    ("plugin", "text", "why"),
    [
        ("ImagePolicyWebhook", f"{HEAD}[]", 'plugin "ImagePolicyWebhook": no config specified'),
        ("ImagePolicyWebhook", "imagePolicy: {kubeconfigFile: a}", "did you mean kubeConfigFile"),
        ("ImagePolicyWebhook", "imagePolicy: {kubeConfigFile: a, allowTTL: 1801}", "allowTTL: must be"),
        ("ImagePolicyWebhook", "imagePolicy: {kubeConfigFile: /absent}", "/absent"),
        ("EventRateLimit", f"{HEAD}[]", "limits: .* must not be empty"),
        ("PodNodeSelector", "podNodeSelectorPluginConfig: {a: b}", "invalid selector"),
        ("PodNodeSelector", f"{HEAD}[PodNodeSelector]", "must be a mapping, not text"),
        (
            "PodNodeSelector",
            HEAD + "[{name: Typo, configuration: {a: b}}]",
            'unknown admission plugin "Typo"',
        ),
    ],
)
def test_faults_of_the_file_are_named(tmp_path: Path, plugin: str, text: str, why: str) -> None:
    (tmp_path / "file").write_text(text)
    with pytest.raises(ValueError, match=why):
        plugins.read_settings([plugin], [], str(tmp_path / "file"))


def test_plugins_that_refuse_deletions_too() -> None:
    deletion = call("pods", None, named())
    admit(AlwaysDeny(context()), deletion, "denying all modifications")
    admit(NamespaceExists(context()), deletion, 'namespaces "ns" not found')
    admit(NamespaceExists(context(namespaces=[named("ns")])), deletion)


def test_help_lists_the_plugins_on_the_line_of_their_flag(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main(["-h"])
    # kubernetes.io has its readers type `kube-apiserver -h | grep enable-admission-plugins`.
    lines = [line for line in capsys.readouterr().out.splitlines() if "enable-admission-plugins" in line]
    assert all(plugin.__name__ in "".join(lines) for plugin in plugins.ORDER)
