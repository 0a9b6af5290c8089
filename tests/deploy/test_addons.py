"""Add-ons: every manifest can be applied, and has the values of the topology."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import yaml

from clusterdns import corefile
from clusterdns.pages import ReadyPage
from deploy import addons
from deploy.access.api import collection_path
from deploy.addons import apply, edit
from deploy.addons.folders import Folders
from deploy.addons.table import ADDONS
from deploy.bare import addons as bare_addons
from deploy.bare import images as bare_images
from deploy.images import python, standard
from deploy.plan.state import State
from tests.deploy.addonvalues import VALUES


def everything() -> list[dict[str, Any]]:
    return [obj for name in ADDONS for obj in addons.load(name, VALUES)]


def found(kind: str, name: str) -> dict[str, Any]:
    objects = everything()
    return next(o for o in objects if (o["kind"], o["metadata"]["name"]) == (kind, name))


def test_every_kind_has_a_path() -> None:
    for obj in everything():
        assert collection_path(obj["kind"], obj["metadata"].get("namespace")).startswith("/api")


def test_paths() -> None:
    assert collection_path("Deployment", "kube-system") == "/apis/apps/v1/namespaces/kube-system/deployments"
    assert collection_path("ClusterRole", None) == "/apis/rbac.authorization.k8s.io/v1/clusterroles"
    with pytest.raises(ValueError, match="add-ons cannot use the kind 'Widget'"):
        collection_path("Widget", None)


def test_cluster_dns_is_where_the_kubelets_look_for_it() -> None:
    service, deployment = found("Service", "kube-dns"), found("Deployment", "clusterdns")
    assert service["spec"]["clusterIP"] == "10.32.0.10"
    template = deployment["spec"]["template"]
    assert service["spec"]["selector"].items() <= template["metadata"]["labels"].items()
    assert template["spec"]["containers"][0]["image"] == "docker.io/x/dns:1"
    assert deployment["spec"]["replicas"] == 2
    ports = {(port["name"], port["containerPort"]) for port in template["spec"]["containers"][0]["ports"]}
    assert {("dns", 53), ("dns-tcp", 53)} <= ports


def test_the_apiservers_user_may_reach_kubelets() -> None:
    binding = found("ClusterRoleBinding", "system:kube-apiserver")
    assert binding["subjects"][0]["name"] == "kube-apiserver-kubelet-client"
    assert "nodes/proxy" in found("ClusterRole", binding["roleRef"]["name"])["rules"][0]["resources"]


def test_bindings_name_roles_and_subjects_that_exist() -> None:
    from apiserver.auth.policy import CLUSTER_ROLES

    objects = everything()
    names = {("ClusterRole", name) for name in CLUSTER_ROLES}
    names |= {(o["kind"], o["metadata"]["name"]) for o in objects}
    for binding in (o for o in objects if o["kind"] == "ClusterRoleBinding"):
        assert (binding["roleRef"]["kind"], binding["roleRef"]["name"]) in names
        for subject in binding["subjects"]:
            assert subject["kind"] == "User" or (subject["kind"], subject["name"]) in names


def test_a_missing_value_is_an_error() -> None:
    with pytest.raises(KeyError, match="DNS_IMAGE"):
        addons.load("20-cluster-dns", {"CLUSTER_DNS": "x", "CLUSTER_DOMAIN": "y"})


@pytest.mark.medium
def test_other_addons_find_what_they_import_in_the_image_of_cluster_dns() -> None:
    """The image contains only the modules that cluster DNS imports. Other add-ons run from it, too."""
    root = Path(python.__file__).resolve().parents[2]
    sites = python.site_directories()
    packed = set(
        python.with_requirements(python.top_level(python.loaded_files(["clusterdns.coredns"], root), sites))
    )
    needed = set(python.top_level(python.loaded_files(standard.DNS_MODULES, root), sites))
    own = {root / name for name in standard.DNS_PACKAGES}
    assert needed <= packed | own


def test_cluster_dns_passes_its_readiness_probe_in_time() -> None:
    (container,) = found("Deployment", "clusterdns")["spec"]["template"]["spec"]["containers"]
    assert container["readinessProbe"]["timeoutSeconds"] > ReadyPage.SYNC_TIMEOUT


def test_the_manifests_for_kubeadm_need_only_images_of_bare_hosts_and_no_add_on_manager() -> None:
    text = "---\n".join(bare_addons.manifests().values())
    assert "addonmanager" not in text and "hardway addons" not in text
    assert all(each["kind"] and each["metadata"]["name"] for each in yaml.safe_load_all(text))
    references = {tuple(each.split(":")) for each in re.findall(r"image: (\S+)", text)}
    assert references == {("hardway.internal/addons", "1"), ("hardway.internal/haproxy", "1")}
    assert all(bare_images.has(name.replace(".internal", ""), tag) for name, tag in references)


@pytest.mark.parametrize(
    ("provisioner", "verbs"), [("hardway.dev/local-path", ["PATCH"]), ("example.org/mine", [])]
)
def test_only_our_class_of_an_earlier_version_gets_the_hint_for_helm(
    provisioner: str, verbs: list[str]
) -> None:
    stored = {"metadata": {"managedFields": [{"manager": "addon-manager"}]}, "provisioner": provisioner}
    api = Mock(get=lambda _: stored, request=Mock(return_value=stored))
    apply.settle(api, [found("StorageClass", "local-path")])
    assert [call.args[0] for call in api.request.call_args_list] == verbs


def test_the_corefile_is_the_users_and_serves_the_probes_and_metrics_of_its_pods() -> None:
    config_map = found("ConfigMap", "coredns")
    assert config_map["metadata"]["labels"]["addonmanager.kubernetes.io/mode"] == "EnsureExists"
    settings = corefile.settings(config_map["data"]["Corefile"])
    pages = [settings.flags[f"{page}-listen"] for page in ("health", "ready", "metrics")]
    assert pages == [":8080", ":8181", ":9153"]
    assert settings.reload and not settings.notes
    assert "loadbalance" in settings.blocks[0].plugins


def test_a_drain_needs_no_flag_for_cluster_dns() -> None:
    volumes = found("Deployment", "clusterdns")["spec"]["template"]["spec"]["volumes"]
    assert not any("emptyDir" in volume for volume in volumes)


def test_a_changed_domain_is_written_into_the_users_corefile() -> None:
    wanted = found("ConfigMap", "coredns")
    domain = wanted["metadata"]["annotations"][apply.CLUSTER_DOMAIN]
    text = "kubernetes {0} {{\n}}\nrewrite name my-old.test web.a.svc.{0}.\nforward old.test.org 192.0.2.1"
    metadata = {"resourceVersion": "7", "annotations": {apply.CLUSTER_DOMAIN: "old.test"}}
    stored = {"metadata": metadata, "data": {"Corefile": text.format("old.test")}}
    api = Mock(get=lambda _: stored, request=Mock(return_value=stored))
    apply.settle(api, [wanted])
    assert api.request.call_args.args[2] == {
        "metadata": {"resourceVersion": "7", "annotations": {apply.CLUSTER_DOMAIN: domain}},
        "data": {"Corefile": text.format(domain)},
    }


def test_an_add_on_stays_if_its_new_version_cannot_be_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder, manifest = tmp_path / "addons", tmp_path / "shop.yaml"
    folder.mkdir()
    manifest.write_text("{apiVersion: v1, kind: Namespace, metadata: {name: shop}}")
    (folder / "shop.yaml").write_text("the old version")
    monkeypatch.setattr(Folders, "all", lambda _: {"controller-0": folder})
    monkeypatch.setattr(Folders, "write", Mock(side_effect=OSError("No space left on device")))
    with pytest.raises(OSError, match="No space left"):
        edit.add(Folders(Mock(), State("lab", tmp_path / "state")), str(manifest), None, replace=True)
    assert (folder / "shop.yaml").read_text() == "the old version"
