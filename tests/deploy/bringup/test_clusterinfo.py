"""The ConfigMap cluster-info that `up` publishes."""

from __future__ import annotations

import pytest
import yaml

from deploy.access.api import APIError
from deploy.bringup import clusterinfo
from tests.support.memoryapi import Server

WANTED = clusterinfo.objects("https://10.240.0.2:6443", b"PEM")


def test_it_has_the_address_and_the_ca_and_no_credentials() -> None:
    cluster = {"certificate-authority-data": "UEVN", "server": "https://10.240.0.2:6443"}
    expected = {"apiVersion": "v1", "kind": "Config", "clusters": [{"name": "", "cluster": cluster}]}
    assert yaml.safe_load(WANTED[0]["data"]["kubeconfig"]) == expected


@pytest.mark.medium
@pytest.mark.parametrize("is_the_users", [False, True])
def test_it_is_made_public_unless_the_user_has_written_it(server: Server, is_the_users: bool) -> None:
    maps = "/api/v1/namespaces/kube-public/configmaps"
    bindings = f"/apis/{clusterinfo.RBAC}/v1/namespaces/kube-public/rolebindings"
    if is_the_users:
        server.create(maps, WANTED[0] | {"data": {"kubeconfig": "mine"}})
    server.fail("PATCH", 500)
    with pytest.raises(APIError):
        clusterinfo.publish(server.api, WANTED)
    clusterinfo.publish(server.api, WANTED)
    assert (server.named(maps)["cluster-info"]["data"] == WANTED[0]["data"]) is not is_the_users
    assert (clusterinfo.ROLE in server.named(bindings)) is not is_the_users
