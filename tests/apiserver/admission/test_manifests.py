"""Webhooks and policies from the files in `staticManifestsDir`, and the reviews that webhooks never get."""

import base64
import hashlib
import json
import shutil
from pathlib import Path

import pytest

from apimachinery.objects import Object
from apiserver import app
from apiserver.admission import plugins
from tests.apiserver.admission.policies import (
    BINDINGS,
    POLICIES,
    ROOT,
    RULE,
    binding,
    install,
    policy,
    refused,
)
from tests.apiserver.admission.webhooks import configuration, register, webhook
from tests.apiserver.harness import CONFIG_MAPS, Harness, config_map, harness, run, run_on_virtual_time
from tests.apiserver.reloading import apply_changes, change
from tests.support.scraping import scraped_sum

pytestmark = pytest.mark.medium

NAME = "demo.static.k8s.io"
VALIDATING = "ValidatingAdmissionPolicy"
HOOK = "ValidatingAdmissionWebhook"
EVERYTHING = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]}
ADMISSION = EVERYTHING | {"apiGroups": ["admissionregistration.k8s.io"]}
HOOKS = f"{ROOT}/validatingwebhookconfigurations"
METRICS = "apiserver_manifest_admission_config_controller"
RESERVED = 'names ending with ".static.k8s.io" are reserved'


def static(obj: Object, name: str = NAME) -> Object:
    return obj | {"metadata": {"name": name}}


def static_policy(expression: str = "object.data.x == 'good'", **spec: object) -> list[Object]:
    return [static(policy(expression, **spec)), static(binding(policyName=NAME))]


def hooks(url: str = "https://hook.test", bundle: str = "", **hook: object) -> Object:
    return configuration("ValidatingWebhookConfiguration", url, bundle, **hook)


def as_yaml(objects: list[Object]) -> bytes:
    return "\n---\n".join(map(json.dumps, objects)).encode()


def configure(tmp_path: Path, plugin: str, objects: list[Object]) -> str:
    """Write `manifests/rules.yaml` and the admission configuration. Returns the flag that names it."""
    folder = tmp_path / "manifests"
    folder.mkdir()
    (folder / "rules.yaml").write_bytes(as_yaml(objects))
    version = {"apiVersion": "apiserver.config.k8s.io/v1"}
    kind = "WebhookAdmissionConfiguration" if plugin.endswith("Webhook") else f"{plugin}Configuration"
    entry = {"name": plugin, "configuration": {**version, "kind": kind, "staticManifestsDir": str(folder)}}
    file = tmp_path / "admission"
    file.write_text(json.dumps({**version, "kind": "AdmissionConfiguration", "plugins": [entry]}))
    return f"--admission-control-config-file={file}"


@pytest.mark.parametrize(
    ("plugin", "objects", "message"),
    [
        (VALIDATING, [policy()], 'rules.yaml:1: metadata.name: Invalid value: "demo": must end with'),
        (VALIDATING, [policy() | {"metadata": None}], "metadata.name: Invalid value"),
        (VALIDATING, [static(policy()), static(policy())], "rules.yaml:3: duplicate name"),
        (VALIDATING, [static(binding(policyName=NAME))], f'references policy "{NAME}", which is not in'),
        (VALIDATING, static_policy("1 +"), r"spec.validations\[0\].expression: Invalid value"),
        (VALIDATING, static_policy(failurePolicies="Fail"), "did you mean failurePolicy"),
        (VALIDATING, static_policy(validations="all"), "spec.validations: must be a list"),
        (VALIDATING, static_policy(paramKind={"apiVersion": "v1", "kind": "Pod"}), "paramKind: Forbidden"),
        (VALIDATING, [static(binding(paramRef={"name": "a"}))], "spec.paramRef: Forbidden"),
        (VALIDATING, [static(hooks())], "unsupported resource type"),
        (VALIDATING, [{"kind": ["x"]}], "unsupported resource type"),
        ("MutatingAdmissionPolicy", static_policy(), "expected MutatingAdmissionPolicy or "),
        ("MutatingAdmissionWebhook", [static(hooks())], "expected MutatingWebhookConfiguration of"),
        (HOOK, [static(hooks("http://plain"))], "'https' is the only allowed URL scheme"),
        (HOOK, [static(hooks(clientConfig={"service": {"name": "a"}}))], "use clientConfig.url instead"),
    ],
)
def test_a_mistake_stops_the_start(tmp_path: Path, plugin: str, objects: list[Object], message: str) -> None:
    configure(tmp_path, plugin, objects)
    with pytest.raises(ValueError, match=f'couldn\'t init admission plugin "{plugin}": .*{message}'):
        plugins.read_settings([], [], str(tmp_path / "admission"))


def test_an_emulated_version_without_the_gate_refuses_the_folder(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert app.main([configure(tmp_path, VALIDATING, static_policy()), "--emulated-version=1.36"]) == 2
    assert "requires the ManifestBasedAdmissionControlConfig feature gate" in capsys.readouterr().err


def test_a_policy_comes_before_stored_ones_and_follows_its_folder(tmp_path: Path) -> None:
    flag = configure(tmp_path, VALIDATING, static_policy())
    file = tmp_path / "manifests/rules.yaml"
    (file.parent / "notes.txt").write_text("no manifest")
    (file.parent / "old.yaml").mkdir()

    def reloads(status: str) -> float:
        return scraped_sum(f"{METRICS}_automatic_reloads_total", plugin=VALIDATING, status=status)

    async def test(api: Harness) -> None:
        assert (await api.ok("GET", POLICIES))["items"] == []
        await install(api, static(policy(), "a"), binding(policyName="a"))
        assert f"'{NAME}' with binding '{NAME}'" in await refused(api, config_map("c", x="bad"))
        await api.ok("DELETE", f"{POLICIES}/a")
        successes, failures = reloads("success"), reloads("failure")

        items = static_policy("object.data.x == 'new'")
        content = as_yaml([{"apiVersion": "v1", "kind": "List", "items": items}])
        await change(api, file, content)
        await api.ok("POST", CONFIG_MAPS, config_map("first", x="new"))
        await change(api, file, as_yaml(static_policy("1 +")))
        shutil.rmtree(file.parent)
        await apply_changes(api)
        await refused(api, config_map("c", x="good"))
        assert (reloads("success") - successes, reloads("failure") - failures) == (1, 2)
        digest = f"sha256:{hashlib.sha256(content + b'\0').hexdigest()}"
        assert scraped_sum(f"{METRICS}_last_config_info", plugin=VALIDATING, hash=digest) == 1

        file.parent.mkdir()
        await apply_changes(api)
        await api.ok("POST", CONFIG_MAPS, config_map("second", x="bad"))

    run(test, flag)


def test_a_policy_protects_stored_policies_and_ignores_stored_bindings(tmp_path: Path) -> None:
    only_deletions = {"resourceRules": [ADMISSION | {"operations": ["DELETE"]}]}
    objects = [*static_policy("false", matchConstraints=only_deletions)]
    objects.append(static(policy("false"), "unbound.static.k8s.io"))

    async def test(api: Harness) -> None:
        await api.ok("POST", BINDINGS, binding(policyName="unbound.static.k8s.io"))
        await api.ok("POST", CONFIG_MAPS, config_map("c"))
        await api.fails(422, "Invalid", "DELETE", f"{BINDINGS}/bound")

    run(test, configure(tmp_path, VALIDATING, objects))


def test_a_mutating_policy(tmp_path: Path) -> None:
    mutation = {"patchType": "ApplyConfiguration"}
    mutation |= {"applyConfiguration": {"expression": "Object{data: {'x': 'set'}}"}}
    only_default = {"matchLabels": {"kubernetes.io/metadata.name": "default"}}
    match = {"resourceRules": [RULE], "namespaceSelector": only_default}
    spec = {"matchConstraints": match, "mutations": [mutation], "reinvocationPolicy": "Never"}
    objects = [
        static(policy()) | {"kind": "MutatingAdmissionPolicy", "spec": spec},
        static(binding()) | {"kind": "MutatingAdmissionPolicyBinding", "spec": {"policyName": NAME}},
    ]

    async def test(api: Harness) -> None:
        assert (await api.ok("POST", CONFIG_MAPS, config_map("c")))["data"] == {"x": "set"}

    run(test, configure(tmp_path, "MutatingAdmissionPolicy", objects))


@pytest.mark.parametrize("phase", ["Mutating", "Validating"])
def test_a_webhook_comes_first_and_also_gets_webhook_configurations(tmp_path: Path, phase: str) -> None:
    kind = f"{phase}WebhookConfiguration"
    patch = base64.b64encode(b'[{"op": "add", "path": "/data", "value": {"x": "set"}}]').decode()

    def respond(request: Object) -> Object:
        if request["name"] == "patched" and phase == "Mutating":
            return {"patch": patch, "patchType": "JSONPatch"}
        return {"allowed": request["name"] != "denied" and request["operation"] != "DELETE"}

    async def main() -> None:
        async with webhook(tmp_path, respond) as (url, bundle, calls):
            rules = [RULE, ADMISSION]
            objects = [static(configuration(kind, url, bundle, name="from.a.file", rules=rules))]
            async with harness(configure(tmp_path, f"{phase}AdmissionWebhook", objects)) as api:
                made = await api.ok("POST", CONFIG_MAPS, config_map("patched"))
                assert made.get("data") == ({"x": "set"} if phase == "Mutating" else None)
                await register(api, kind, url, bundle, rules=rules)
                status = await api.fails(400, "", "POST", CONFIG_MAPS, config_map("denied"))
                assert '"from.a.file" denied' in status["message"]
                calls.clear()
                await api.fails(400, "", "DELETE", f"{ROOT}/{kind.lower()}s/test")
                assert len(calls) == 1

    run_on_virtual_time(main())


@pytest.mark.parametrize(("path", "obj"), [(POLICIES, policy()), (BINDINGS, binding()), (HOOKS, hooks())])
def test_the_suffix_is_reserved_for_new_objects(path: str, obj: Object) -> None:
    async def main() -> None:
        async with harness("--emulated-version=1.36") as old:
            response = await old.call("POST", path, static(obj))
            assert response.status_code == 201 and "are reserved" in response.headers["warning"]
        async with harness(store=old.store) as api:
            status = await api.fails(422, "Invalid", "POST", path, static(obj, "new.static.k8s.io"))
            assert RESERVED in status["message"]
            merge = {"content-type": "application/merge-patch+json"}
            response = await api.call(
                "PATCH", f"{path}/{NAME}", {"metadata": {"labels": {"a": "b"}}}, headers=merge
            )
            assert response.status_code == 200 and len(response.headers.get_list("warning")) == 1

    run_on_virtual_time(main())


@pytest.mark.parametrize(("version", "is_excluded"), [("1.36", False), ("1.37", True)])
def test_webhooks_get_no_reviews(tmp_path: Path, version: str, is_excluded: bool) -> None:
    rule = EVERYTHING | {"apiGroups": ["authentication.k8s.io"], "resources": ["selfsubjectreviews"]}

    async def test(api: Harness) -> None:
        async with webhook(tmp_path, lambda _: {}) as (url, bundle, calls):
            sent = hooks(url, bundle, rules=[rule])
            response = await api.call("POST", HOOKS, sent)
            warning = "webhooks[0].rules[0]: selfsubjectreviews.authentication.k8s.io is excluded"
            assert (warning in response.headers.get("warning", "")) == is_excluded
            await api.ok("POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", {})
            assert (not calls) == is_excluded

    run(test, f"--emulated-version={version}")
