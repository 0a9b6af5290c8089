"""Objects of an earlier version belong to the add-on manager after `up`."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from unittest.mock import Mock

import pytest

from apimachinery.objects import Object
from controllers.addons.plan import ENSURE_EXISTS, FIELD_MANAGER, MODE_LABEL
from deploy import addons, migration
from deploy.access.api import Api, APIError, collection_path
from deploy.addons import apply
from deploy.addons.table import ADDONS
from tests.apiserver import devserver
from tests.deploy.addonvalues import VALUES
from tests.support.needs import require

pytestmark = pytest.mark.medium


def entry(manager: str, operation: str, fields: str, **more: str) -> Object:
    return {"manager": manager, "operation": operation, "fieldsV1": {f"f:{fields}": {}}, **more}


STATUS = entry("hardway", "Update", "status", subresource="status")
KUBECTL = entry("kubectl", "Update", "a")


@pytest.mark.parametrize(
    ("found", "taken"),
    [
        ([], []),
        ([entry(FIELD_MANAGER, "Apply", "a"), KUBECTL, STATUS], []),
        (
            [entry("hardway", "Update", "old"), entry(FIELD_MANAGER, "Apply", "new"), KUBECTL, STATUS],
            [KUBECTL, STATUS, entry(FIELD_MANAGER, "Apply", "old")],
        ),
    ],
)
def test_the_fields_of_an_earlier_version_change_hands(found: list[Object], taken: list[Object]) -> None:
    assert migration.addon_fields(found, FIELD_MANAGER) == taken


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Api]:
    require("etcd")
    with devserver.running(tmp_path_factory.mktemp("addons")) as running:
        client = Api.from_kubeconfig(running.admin)
        yield client
        client.close()


def everything() -> list[Object]:
    return [obj for name in ADDONS for obj in addons.load(name, VALUES)]


def live(api: Api, obj: Object) -> Object:
    path = collection_path(obj["kind"], obj["metadata"].get("namespace"))
    found: Object = api.get(f"{path}/{obj['metadata']['name']}")
    return found


def content(obj: Object) -> Object:
    """Everything but labels and what the server counts."""
    return {part: value for part, value in obj.items() if part not in ("metadata", "status")}


COREFILE = "ConfigMap", "coredns"


def test_existing_objects_are_taken_over_and_old_fields_go(api: Api) -> None:
    objects = everything()
    for obj in objects:
        old = copy.deepcopy(obj)
        del old["metadata"]["labels"][MODE_LABEL]
        old["metadata"]["labels"]["old"] = "yes"
        api.request("POST", collection_path(obj["kind"], obj["metadata"].get("namespace")), old)
    before = [live(api, obj) for obj in objects]
    apply.settle(api, objects)
    after = [live(api, obj) for obj in objects]
    assert [content(obj) for obj in after] == [content(obj) for obj in before]
    for obj in after:
        made_once = obj["kind"] == "StorageClass" or (obj["kind"], obj["metadata"]["name"]) == COREFILE
        assert ("old" in obj["metadata"]["labels"]) == made_once, obj["metadata"]["name"]
        assert (MODE_LABEL in obj["metadata"]["labels"]) != made_once
    apply.settle(api, objects)
    assert [live(api, obj)["metadata"]["resourceVersion"] for obj in objects] == [
        obj["metadata"]["resourceVersion"] for obj in after
    ]


def test_a_webhook_that_is_down_fails_only_a_change(api: Api) -> None:
    objects = everything()
    apply.settle(api, objects)
    refusing = Mock(get=api.get, request=Mock(side_effect=APIError(500, "failed calling webhook")))
    apply.settle(refusing, objects)
    refusing.request.assert_not_called()
    service = next(obj for obj in objects if obj["kind"] == "Service")
    for change in (
        {"spec": {"selector": {"new": "label"}}},
        {"metadata": {**service["metadata"], "name": "new"}},
    ):
        with pytest.raises(APIError, match="webhook"):
            apply.settle(refusing, [service | change])


HINT = {addons.HINT_FOR_HELM: "a hint"}


def storage_class(
    annotations: dict[str, str], manager: str = FIELD_MANAGER, provisioner: str = "ours"
) -> Object:
    metadata = {
        "name": "standard",
        "labels": {MODE_LABEL: ENSURE_EXISTS},
        "annotations": annotations,
        "managedFields": [entry(manager, "Update", "a")],
    }
    return {"kind": "StorageClass", "metadata": metadata, "provisioner": provisioner}


@pytest.mark.parametrize(
    ("wanted", "found", "patched"),
    [
        (HINT, storage_class({}), True),
        (HINT, storage_class({}, manager="hardway"), True),
        (HINT, storage_class({}, manager="kubectl"), False),
        (HINT, storage_class({}, provisioner="theirs"), False),
        (HINT, storage_class(HINT), False),
        ({}, storage_class({}), False),
    ],
)
def test_only_our_own_object_gets_a_missing_hint(
    wanted: dict[str, str], found: Object, patched: bool
) -> None:
    client = Mock(Api)
    client.get.return_value = found
    client.request.return_value = found
    apply.settle(client, [storage_class(wanted)])
    patches = [call.args[2] for call in client.request.call_args_list if call.args[0] == "PATCH"]
    assert patches == ([{"metadata": {"annotations": HINT}}] if patched else [])
