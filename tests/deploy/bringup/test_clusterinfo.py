"""The ConfigMap cluster-info that `up` publishes."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
import yaml

from deploy.access.api import APIError
from deploy.bringup import clusterinfo

WANTED = clusterinfo.objects("https://10.240.0.2:6443", b"PEM")


def test_it_has_the_address_and_the_ca_and_no_credentials() -> None:
    cluster = {"certificate-authority-data": "UEVN", "server": "https://10.240.0.2:6443"}
    expected = {"apiVersion": "v1", "kind": "Config", "clusters": [{"name": "", "cluster": cluster}]}
    assert yaml.safe_load(WANTED[0]["data"]["kubeconfig"]) == expected


def test_the_users_own_is_neither_replaced_nor_made_public() -> None:
    api = Mock(request=Mock(side_effect=APIError(409, "conflict")))
    clusterinfo.publish(api, WANTED)
    (call,) = api.request.call_args_list
    assert "/configmaps/" in call.args[1] and "force" not in call.args[1]
    api.request.side_effect = APIError(500, "later")
    with pytest.raises(APIError):
        clusterinfo.publish(api, WANTED)
