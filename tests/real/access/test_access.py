"""Our apiserver and the real one decide the same on generated requests.

Code, message, warnings and Pod Security's audit annotations count. For the packaged real one (1.34),
`newer.yaml` lists what changed since, with our results. One of our own version must not differ at all.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import yaml

from apimachinery.objects import Object
from componentbase import version
from tests.real import servers
from tests.real.access import nodes, podsecurity, rbac
from tests.real.access.client import AUDIT_POLICY, Client
from tests.support.needs import version_of

pytestmark = [pytest.mark.minutes(2), pytest.mark.needs("kube-apiserver")]

Scenario = Callable[[Client], None]
Pair = tuple[Client, Client]  # for the real server and for ours

GATES = "--feature-gates=ImageVolume=true,DRAExtendedResource=true"  # off in 1.34, and on since
NEWER = yaml.safe_load(Path(__file__).with_name("newer.yaml").read_text())
# Parts of the real server's messages that show its insides, and what ours has in their place.
GO_DETAILS = (
    (re.compile(r"(and status\.conditions): @@.*", re.DOTALL), r"\1"),  # a diff of Go structs
    (re.compile(r'"Unknown"(?= is forbidden: can only delete)'), '"other"'),  # no name in a deletecollection
)
# The messages of 1.34, and their later wording.
OLD_TEXTS = ((re.compile(r'(audience "[^"]*") not found in pod spec volume, (.*) this audience'), r"\2 \1"),)
AUTHORIZER_NAME = re.compile(r"(?m)(^|(?<=: ))(node|rbac): ")  # before each reason since 1.37


def flags(directory: Path, defaults: Object) -> list[str]:
    security = {"apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration"}
    security_plugin = {
        "name": "PodSecurity",
        "configuration": {**security, "defaults": defaults, "exemptions": podsecurity.EXEMPTIONS},
    }
    admission = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration"}
    (directory / "admission.json").write_text(json.dumps({**admission, "plugins": [security_plugin]}))
    (directory / "policy.json").write_text(json.dumps(AUDIT_POLICY))
    return [
        f"--admission-control-config-file={directory / 'admission.json'}",
        f"--audit-policy-file={directory / 'policy.json'}",
        f"--audit-log-path={directory / 'audit.log'}",
    ]


@contextlib.contextmanager
def started(folders: pytest.TempPathFactory, defaults: Object) -> Iterator[Pair]:
    with contextlib.ExitStack() as stack:
        clients = []
        for start, gates in ((servers.real, [GATES]), (servers.ours, [])):
            directory = folders.mktemp(start.__name__)
            server = stack.enter_context(start(directory, *flags(directory, defaults), *gates))
            clients.append(stack.enter_context(contextlib.closing(Client(server, directory / "audit.log"))))
            podsecurity.set_up(clients[-1])
        yield clients[0], clients[1]


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with started(tmp_path_factory, {}) as clients:
        for client in clients:
            nodes.set_up(client)
        yield clients


def results(client: Client, scenario: Scenario) -> dict[str, Object]:
    client.close()  # a server closes a connection that was idle while the other server worked
    client.results = {}
    scenario(client)
    client.read_audit_log()
    return client.results


def rewrite(results: dict[str, Object], pattern: re.Pattern[str], replacement: str) -> None:
    for result in results.values():
        for name in result.keys() & {"message", "reason"}:
            result[name] = pattern.sub(replacement, result[name])


def compare(pair: Pair, scenario: Scenario) -> None:
    real, ours = (results(client, scenario) for client in pair)
    assert real
    is_real_older = version_of("kube-apiserver") < (1, version.MINOR)
    for pattern, replacement in (*GO_DETAILS, *(OLD_TEXTS if is_real_older else ())):
        rewrite(real, pattern, replacement)
    if is_real_older:
        rewrite(ours, AUTHORIZER_NAME, "")
    differing = [case for case in {**real, **ours} if real.get(case) != ours.get(case)]
    changes = NEWER.get(scenario.__name__, {}) if is_real_older else {}
    listed = {case: result for cases in changes.values() for case, result in cases.items()}
    unexplained = [case for case in differing if case not in listed]
    report = [f"{case}\n  real: {real.get(case)}\n  ours: {ours.get(case)}" for case in unexplained[:10]]
    assert not unexplained, "\n".join([f"{len(unexplained)} of {len(real)} cases differ", *report])
    assert {case: ours.get(case) for case in differing} == listed


@pytest.mark.parametrize(
    "scenario",
    [
        *(podsecurity.controls, podsecurity.modes, podsecurity.workloads, podsecurity.updates),
        *(podsecurity.exemptions, podsecurity.namespaces, podsecurity.invalid_labels),
        *(nodes.authorizer, nodes.graph, nodes.mirror_pods, nodes.pod_writes, nodes.node_writes),
        *(nodes.tokens, nodes.certificates, nodes.other_writes),
        *(rbac.rules, rbac.escalation, rbac.bootstrap_policy),
    ],
    ids=lambda scenario: scenario.__name__,
)
def test_both_servers_decide_the_same(pair: Pair, scenario: Scenario) -> None:
    compare(pair, scenario)


def test_both_servers_apply_the_defaults_of_pod_security(tmp_path_factory: pytest.TempPathFactory) -> None:
    defaults = {"enforce": "baseline", "enforce-version": "v1.30", "warn": "baseline"}
    with started(tmp_path_factory, defaults) as clients:
        for scenario in (podsecurity.modes, podsecurity.exemptions):
            compare(clients, scenario)
