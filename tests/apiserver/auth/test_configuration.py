"""The files for authentication and authorization: each row changes a valid file, and names the faulty fields.

Upstream: `pkg/apis/apiserver/validation`.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from apimachinery.objects import Object
from apiserver.auth.configuration import authentication_flaws, authorization_flaws

URL = "https://issuer.test"
ISSUER = {"url": URL, "audiences": ["a"]}
MAPPINGS = {"username": {"claim": "sub", "prefix": ""}}
TRUE = {"expression": "true"}
WEBHOOK = {
    "timeout": "3s",
    "subjectAccessReviewVersion": "v1",
    "failurePolicy": "NoOpinion",
    "connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": __file__},
}
CONDITION_VERSION = "matchConditionSubjectAccessReviewVersion"


def fields_in(flaws: Iterable[str], parent: str = "") -> list[str]:
    return [flaw.split()[0].rstrip(":").removeprefix(parent) for flaw in flaws]


def flaws_of_jwt(**changes: Any) -> Iterable[str]:
    return authentication_flaws({"jwt": [{"issuer": ISSUER, "claimMappings": MAPPINGS, **changes}]})


@pytest.mark.parametrize("field", ["url", "discoveryURL"])
@pytest.mark.parametrize(
    ("url", "valid"),
    [
        ("https://a.test:8443/teams/@a", True),
        ("http://a.test", False),
        ("https://user@a.test", False),
        ("https://a.test?a=b", False),
        ("https://a.test#a", False),
    ],
)
def test_urls_of_an_issuer(field: str, url: str, valid: bool) -> None:
    flaws = flaws_of_jwt(issuer=ISSUER | {field: url})
    assert fields_in(flaws, "jwt[0].issuer.") == ([] if valid else [field])


@pytest.mark.parametrize(
    ("changes", "faulty"),
    [
        ({"url": ""}, ["url"]),
        ({"discoveryURL": f"{URL}/"}, ["discoveryURL"]),
        ({"url": f"{URL}/", "discoveryURL": URL}, ["discoveryURL"]),
        ({"audiences": []}, ["audiences"]),
        ({"audiences": ["a", "b"]}, ["audienceMatchPolicy"]),
        ({"audiences": ["a", "b"], "audienceMatchPolicy": "MatchAny"}, []),
        ({"audiences": ["a", ""], "audienceMatchPolicy": "MatchAny"}, ["audiences"]),
        ({"audiences": ["a", "a"], "audienceMatchPolicy": "MatchAny"}, ["audiences"]),
        ({"audienceMatchPolicy": "MatchAny"}, []),
        ({"audienceMatchPolicy": "MatchAll"}, ["audienceMatchPolicy"]),
        ({"certificateAuthority": "no PEM"}, ["certificateAuthority"]),
    ],
)
def test_an_issuer(changes: Object, faulty: list[str]) -> None:
    assert fields_in(flaws_of_jwt(issuer=ISSUER | changes), "jwt[0].issuer.") == faulty


@pytest.mark.parametrize(
    ("discovery_urls", "faults"),
    [([""] * 64, 0), ([""] * 65, 1), ([f"{URL}/a", f"{URL}/b"], 0), ([f"{URL}/a", "", f"{URL}/a"], 1)],
)
def test_up_to_64_issuers_that_share_no_discovery_url(discovery_urls: list[str], faults: int) -> None:
    entries = [
        {"issuer": ISSUER | {"url": f"{URL}/{index}", "discoveryURL": url}, "claimMappings": MAPPINGS}
        for index, url in enumerate(discovery_urls)
    ]
    assert len(list(authentication_flaws({"jwt": entries}))) == faults


@pytest.mark.parametrize(
    ("rules", "faulty"),
    [
        ([{"claim": "a"}, {"claim": "b", "requiredValue": "v"}, TRUE | {"message": "m"}], []),
        ([{}], ["[0]"]),
        ([TRUE | {"claim": "a"}], ["[0]"]),
        ([{"claim": "a", "message": "m"}], ["[0].message"]),
        ([TRUE | {"requiredValue": "v"}], ["[0].requiredValue"]),
        ([{"expression": "'text'"}], ["[0].expression"]),
        ([{"expression": "user.uid == ''"}], ["[0].expression"]),
        ([{"claim": "a"}, TRUE, {"claim": "a"}], ["[2].claim"]),
        ([TRUE, {"claim": "a"}, TRUE], ["[2].expression"]),
    ],
)
def test_claim_validation_rules(rules: list[Object], faulty: list[str]) -> None:
    assert fields_in(flaws_of_jwt(claimValidationRules=rules), "jwt[0].claimValidationRules") == faulty


def extra(*keys: str, expression: str = "'v'") -> Object:
    return {"extra": [{"key": key, "valueExpression": expression} for key in keys]}


@pytest.mark.parametrize(
    ("changes", "faulty"),
    [
        ({"username": {"claim": "sub"}}, ["username.prefix"]),
        ({"username": {"expression": "claims.sub", "prefix": ""}}, ["username.prefix"]),
        ({"groups": {"claim": "roles"}}, ["groups.prefix"]),
        ({"groups": {"expression": "['a']"}, "uid": {"claim": "id"}}, []),
        ({"groups": {"expression": "("}}, ["groups.expression"]),
        ({"uid": {"claim": "id", "expression": "claims.id"}}, ["uid"]),
        (extra("a.test/a", "a.test/b", "notk8s.io/a"), []),
        (extra("a.test/a", "a.test/a"), ["extra[1].key"]),
        (extra("a.test"), ["extra[0].key"]),
        (extra("a.test/A"), ["extra[0].key"]),
        (extra("a_b.test/a"), ["extra[0].key"]),
        (extra("k8s.io/a"), ["extra[0].key"]),
        (extra("authentication.kubernetes.io/a"), ["extra[0].key"]),
        (extra("a.test/a", expression=""), ["extra[0].valueExpression"]),
    ],
)
def test_claim_mappings(changes: Object, faulty: list[str]) -> None:
    assert fields_in(flaws_of_jwt(claimMappings=MAPPINGS | changes), "jwt[0].claimMappings.") == faulty


@pytest.mark.parametrize(
    ("username", "rule", "extra_value", "valid"),
    [
        ("claims.?email.orValue('')", "true", "''", False),
        ("claims.email.split('@')[0]", "true", "''", False),
        ("[claims.email][0]", "true", "''", False),
        ("{'a': claims.email}.a", "true", "''", False),
        ("claims.?sub.orValue('email')", "true", "''", True),
        ("claims.profile.email", "true", "''", True),
        ("claims.sub", "claims.email != ''", "claims.email", True),
        ("claims.email_verified ? claims.email : ''", "true", "''", True),
        ("claims.email", "claims.?email_verified.orValue(true) == true", "''", True),
        ("claims.email", "true", "string(claims.email_verified)", True),
    ],
)
def test_a_username_from_the_email_needs_a_look_at_email_verified(
    username: str, rule: str, extra_value: str, valid: bool
) -> None:
    mappings = {"username": {"expression": username}, **extra("a.test/a", expression=extra_value)}
    flaws = flaws_of_jwt(claimMappings=mappings, claimValidationRules=[{"expression": rule}])
    assert fields_in(flaws, "jwt[0].claimMappings.") == ([] if valid else ["username.expression"])


@pytest.mark.parametrize(("enabled", "faulty"), [(True, []), (False, ["anonymous.conditions"])])
def test_anonymous_paths_need_anonymous_requests(enabled: bool, faulty: list[str]) -> None:
    anonymous = {"enabled": enabled, "conditions": [{"path": "/livez"}]}
    assert fields_in(authentication_flaws({"anonymous": anonymous})) == faulty


@pytest.mark.parametrize(
    ("authorizers", "faulty"),
    [
        ([{"type": "Webhook", "name": name, "webhook": WEBHOOK} for name in "ab"], []),
        ([{"type": "Node", "name": "a"}, {"type": "RBAC", "name": "a"}], ["[1].name"]),
        ([{"type": "RBAC"}], ["[0].name"]),
        ([{"type": "RBAC", "name": "RBAC"}], ["[0].name"]),
        ([{"type": "RBAC", "name": "a", "webhook": {}}], ["[0].webhook"]),
    ],
)
def test_the_list_of_authorizers(authorizers: list[Object], faulty: list[str]) -> None:
    assert fields_in(authorization_flaws({"authorizers": authorizers}), "authorizers") == faulty


def connection(file: str, connection_type: str = "KubeConfigFile") -> Object:
    return {"connectionInfo": {"type": connection_type, "kubeConfigFile": file}}


def conditions(numbers: Iterable[int]) -> Object:
    return {CONDITION_VERSION: "v1", "matchConditions": [{"expression": f"{each} > 0"} for each in numbers]}


@pytest.mark.parametrize(
    ("changes", "faulty"),
    [
        ({"timeout": None}, ["timeout"]),
        ({"timeout": "0s"}, ["timeout"]),
        ({"timeout": "1ms"}, []),
        ({"timeout": "30s"}, []),
        ({"timeout": "30001ms"}, ["timeout"]),
        ({"authorizedTTL": "24h", "unauthorizedTTL": "1ms"}, []),
        ({"authorizedTTL": "-1s", "unauthorizedTTL": "soon"}, ["authorizedTTL", "unauthorizedTTL"]),
        ({"subjectAccessReviewVersion": "v2"}, ["subjectAccessReviewVersion"]),
        ({"subjectAccessReviewVersion": "v1beta1", "authorizedTTL": "0s"}, []),
        ({"failurePolicy": "Ignore"}, ["failurePolicy"]),
        (connection(__file__, ""), ["connectionInfo.type"]),
        (connection(Path(__file__).name), ["connectionInfo.kubeConfigFile"]),
        (connection("/"), ["connectionInfo.kubeConfigFile"]),
        ({"matchConditions": [TRUE]}, [CONDITION_VERSION]),
        ({CONDITION_VERSION: "v1beta1"}, [CONDITION_VERSION]),
        (conditions(range(64)), []),
        (conditions(range(65)), ["matchConditions"]),
        (conditions([1, 2, 1]), ["matchConditions[2].expression"]),
    ],
)
def test_a_webhook(changes: Object, faulty: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(Path(__file__).parent)  # so the relative path names a file too
    document = {"authorizers": [{"type": "Webhook", "name": "a", "webhook": WEBHOOK | changes}]}
    assert fields_in(authorization_flaws(document), "authorizers[0].webhook.") == faulty
