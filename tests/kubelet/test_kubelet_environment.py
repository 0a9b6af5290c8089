"""Environment variables of containers, references to other objects, and resource fields."""

from __future__ import annotations

import base64
import json
import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from apimachinery.qos import qos_class
from kubelet.cri.pb import api_pb2 as pb
from kubelet.pods import config, envfile, resources, security
from kubelet.pods.config import NodeFacts
from kubelet.pods.environment import ConfigError, Sources, environment
from kubelet.pods.expand import expand
from kubelet.pods.resize import sizes, with_sizes
from kubelet.pods.static import static_pod
from kubelet.volumes.mounts import read_in_volume
from tests.kubelet.builders import container, pod

NODE = NodeFacts(
    "worker-0", ("10.240.0.20",), ("10.32.0.10",), host_dns=((), ("lab",), ()), rules=resources.Rules(1 << 30)
)


@pytest.mark.parametrize(
    ("text", "expanded"),
    [
        ("$(A)", "1"),
        ("$$(A)", "$(A)"),
        ("$$$(A)", "$1"),
        ("$(MISSING)", "$(MISSING)"),
        ("$A ${A} $", "$A ${A} $"),
        ("$(A", "$(A"),
        ("a$(A)b$(B)c", "a1b2c"),
    ],
)
def test_expansion(text: str, expanded: str) -> None:
    assert expand(text, {"A": "1", "B": "2"}) == expanded


def env_of(variables: list[dict[str, Any]], **fields: Any) -> dict[str, str]:
    sources = Sources(
        configmaps={"cm": {"data": {"k": "v"}}, "gone": None},
        secrets={"s": {"data": {"k": base64.b64encode(b"hidden").decode()}}},
        pod_ips=("10.200.0.5",),
        host_ips=("10.240.0.20",),
        allocatable={"cpu": "2", "memory": "1Gi"},
    )
    made = container(env=variables, **fields)
    return environment(pod(made), made, sources)


def test_every_source_of_a_value() -> None:
    limits = {"limits": {"memory": "64Mi"}, "requests": {"cpu": "250m"}}
    env = env_of(
        [
            {"name": "PLAIN", "value": "x"},
            {"name": "EXPANDED", "value": "$(PLAIN)-$(LATER)"},
            {"name": "LATER", "value": "y"},
            {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
            {"name": "CM", "valueFrom": {"configMapKeyRef": {"name": "cm", "key": "k"}}},
            {"name": "SECRET", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}},
            {
                "name": "MEM",
                "valueFrom": {"resourceFieldRef": {"resource": "limits.memory", "divisor": "1Mi"}},
            },
            {"name": "CPU", "valueFrom": {"resourceFieldRef": {"resource": "requests.cpu", "divisor": "1m"}}},
            {"name": "CPUS", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}},
            {
                "name": "NONE",
                "valueFrom": {"configMapKeyRef": {"name": "gone", "key": "k", "optional": True}},
            },
        ],
        resources=limits,
    )
    assert env == {
        "PLAIN": "x",
        "EXPANDED": "x-$(LATER)",
        "LATER": "y",
        "IP": "10.200.0.5",
        "CM": "v",
        "SECRET": "hidden",
        "MEM": "64",
        "CPU": "250",
        "CPUS": "2",
    }


def test_env_from_with_prefix_is_overridden_by_env() -> None:
    env = env_of(
        [{"name": "P_k", "value": "own"}], envFrom=[{"prefix": "P_", "configMapRef": {"name": "cm"}}]
    )
    assert env == {"P_k": "own"}


@pytest.mark.parametrize(
    ("variable", "message"),
    [
        ({"configMapKeyRef": {"name": "gone", "key": "k"}}, 'configmap "gone" not found'),
        ({"configMapKeyRef": {"name": "cm", "key": "no"}}, "couldn't find key no in ConfigMap ns/cm"),
        ({"fieldRef": {"fieldPath": "status.nonsense"}}, "unsupported fieldPath: status.nonsense"),
    ],
)
def test_what_is_missing_is_named(variable: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message.replace("(", "\\(")):
        env_of([{"name": "X", "valueFrom": variable}])


def test_service_variables_are_of_the_own_namespace_and_the_master() -> None:
    def service(name: str, namespace: str, address: str) -> dict[str, Any]:
        spec = {"clusterIP": address, "ports": [{"port": 80, "name": "http"}]}
        return {"metadata": {"name": name, "namespace": namespace}, "spec": spec}

    services = [
        service("kubernetes", "default", "10.32.0.1"),
        service("my-db", "ns", "10.32.0.7"),
        service("six", "ns", "fd00::7"),
        service("far", "other", "10.32.0.8"),
        service("headless", "ns", "None"),
    ]
    made = container()
    env = environment(pod(made), made, Sources(services=services))
    assert env["KUBERNETES_SERVICE_HOST"] == "10.32.0.1"
    assert env["MY_DB_SERVICE_PORT_HTTP"] == "80"
    assert env["MY_DB_PORT_80_TCP"] == "tcp://10.32.0.7:80"
    assert env["SIX_PORT"] == env["SIX_PORT_80_TCP"] == "tcp://[fd00::7]:80"
    assert env["SIX_SERVICE_HOST"] == "fd00::7"
    assert not any(name.startswith(("FAR", "HEADLESS")) for name in env)
    unlinked = environment(pod(made, enableServiceLinks=False), made, Sources(services=services))
    assert {name.split("_")[0] for name in unlinked} == {"KUBERNETES"}


@pytest.mark.parametrize(
    ("given", "qos"),
    [
        ({}, "BestEffort"),
        ({"requests": {"cpu": "1"}}, "Burstable"),
        ({"limits": {"cpu": "1", "memory": "1Gi"}}, "Guaranteed"),
        ({"limits": {"cpu": "1", "memory": "1Gi"}, "requests": {"cpu": "500m"}}, "Burstable"),
        ({"limits": {"cpu": "1"}}, "Burstable"),
    ],
)
def test_quality_of_service(given: dict[str, Any], qos: str) -> None:
    """A static pod has no class from the API. A restarted kubelet must find the same one."""
    made, _ = static_pod(json.dumps(pod(container(resources=given))).encode(), "p.json", "worker-0")
    assert qos_class(made) == qos_class(with_sizes(made, sizes(made["spec"]))) == qos


def test_cgroup_limits() -> None:
    made = container(resources={"requests": {"cpu": "250m", "memory": "256Mi"}, "limits": {"cpu": "500m"}})
    stats = resources.linux_resources(pod(made), made, resources.Rules(1 << 30))
    assert (stats.cpu_shares, stats.cpu_quota, stats.cpu_period) == (256, 50_000, 100_000)
    assert stats.oom_score_adj == 750
    best_effort = resources.linux_resources(pod(), container(), resources.Rules(1 << 30))
    assert (best_effort.cpu_shares, best_effort.oom_score_adj) == (2, 1000)


@pytest.mark.parametrize(
    ("of_pod", "qos"),
    [
        ({"limits": {"cpu": "1", "memory": "1Gi"}, "requests": {"cpu": "1", "memory": "1Gi"}}, "Guaranteed"),
        ({"limits": {"cpu": "1", "memory": "1Gi"}, "requests": {"cpu": "1", "memory": "1Mi"}}, "Burstable"),
        ({"requests": {"hugepages-2Mi": "2Mi"}}, "BestEffort"),
        ({"limits": {"cpu": "0"}}, "BestEffort"),
    ],
)
def test_what_the_pod_says_as_a_whole_goes_first(of_pod: dict[str, Any], qos: str) -> None:
    made = pod(container(), resources=of_pod)
    assert qos_class(made) == qos


def test_limits_of_a_pod_with_resources_of_its_own() -> None:
    whole = {"limits": {"cpu": "1", "memory": "1Gi"}, "requests": {"cpu": "500m", "memory": "512Mi"}}
    small = container("a", resources={"limits": {"cpu": "100m"}, "requests": {"memory": "256Mi"}})
    spec = pod(small, container("b"), resources=whole, overhead={"cpu": "10m"})["spec"]
    assert (resources.pod_request(spec, "cpu"), resources.pod_limit(spec, "cpu")) == (510, 1010)
    first, second = (
        resources.linux_resources({"spec": spec}, c, resources.Rules(1 << 30)) for c in spec["containers"]
    )
    assert (first.cpu_quota, first.memory_limit_in_bytes) == (10_000, 1 << 30)
    assert (second.cpu_quota, second.memory_limit_in_bytes) == (100_000, 1 << 30)
    # Half of the memory is requested: a quarter by the first container, the rest is of both.
    assert (first.oom_score_adj, second.oom_score_adj) == (625, 875)


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        (resources.Rules(), {"cpu_quota": 50_000, "memory_swap_limit_in_bytes": 0, "unified": {}}),
        (resources.Rules(cpu_quota=False), {"cpu_quota": 0, "cpu_period": 0}),
        (resources.Rules(cpu_period=10_000), {"cpu_quota": 5_000, "cpu_period": 10_000}),
        (resources.Rules(swap=1), {"memory_swap_limit_in_bytes": 1 << 20}),
        (
            resources.Rules(swap=2, oom_group=True),
            {"unified": {"memory.swap.max": "0", "memory.oom.group": "1"}},
        ),
    ],
)
def test_the_nodes_rules(rules: resources.Rules, expected: dict[str, Any]) -> None:
    made = container(resources={"limits": {"cpu": "500m", "memory": "1Mi"}})
    stats = resources.linux_resources(pod(made), made, rules)
    assert {name: getattr(stats, name) for name in expected} == expected


def test_a_pod_requests_its_greediest_moment() -> None:
    def ask(name: str, cpu: str, **fields: Any) -> dict[str, Any]:
        return container(name, resources={"requests": {"cpu": cpu}}, **fields)

    made = pod(ask("a", "1"), ask("b", "1"), init=(ask("s", "500m", restartPolicy="Always"), ask("i", "3")))
    assert resources.pod_request(made["spec"], "cpu") == 3500
    missing = resources.insufficient(made, [], {"cpu": "3", "pods": "110"})
    assert str(missing) == "cpu, requested: 3500, used: 0, capacity: 3000"
    assert resources.insufficient(made, [], {"cpu": "4", "pods": "110"}) is None
    missing = resources.insufficient(made, [made], {"cpu": "64", "pods": "1"})
    assert str(missing) == "pods, requested: 1, used: 1, capacity: 1"


@pytest.mark.parametrize(("domain", "searches"), [("", ["lab"]), ("lab", ["ns.svc.lab", "svc.lab", "lab"])])
def test_the_search_list_has_no_empty_or_repeated_domain(domain: str, searches: list[str]) -> None:
    assert list(config.dns(pod(), replace(NODE, cluster_domain=domain)).searches) == searches


def test_cluster_dns_and_its_exceptions() -> None:
    usual = config.dns(pod(), NODE)
    assert list(usual.servers) == ["10.32.0.10"]
    assert list(usual.searches) == ["ns.svc.cluster.local", "svc.cluster.local", "cluster.local", "lab"]
    assert list(usual.options) == ["ndots:5"]
    assert list(config.dns(pod(hostNetwork=True), NODE).searches) == ["lab"]
    own = {"nameservers": ["1.1.1.1"], "options": [{"name": "ndots", "value": "2"}, {"name": "edns0"}]}
    none = config.dns(pod(dnsPolicy="None", dnsConfig=own), NODE)
    assert (list(none.servers), list(none.options)) == (["1.1.1.1"], ["ndots:2", "edns0"])


def test_hosts_file_has_the_pod_and_its_aliases() -> None:
    made = pod(hostAliases=[{"ip": "1.2.3.4", "hostnames": ["a", "b"]}], subdomain="sub")
    text = config.hosts_file(made, NODE, ["10.200.0.5"], "")
    assert "10.200.0.5\tp.sub.ns.svc.cluster.local\tp\n" in text
    assert text.endswith("1.2.3.4\ta\tb\n")


def test_sandbox_carries_the_marks_of_its_pod() -> None:
    made = pod(
        container(ports=[{"containerPort": 80, "hostPort": 8080}], securityContext={"privileged": True})
    )
    sandbox = config.sandbox_config(made, NODE, 2)
    assert sandbox.labels["io.kubernetes.pod.uid"] == "uid-1"
    assert sandbox.metadata.attempt == 2
    assert sandbox.log_directory == "/var/log/pods/ns_p_uid-1"
    assert sandbox.linux.cgroup_parent == "/kubepods/besteffort/poduid-1"
    assert sandbox.linux.security_context.privileged
    assert [(m.container_port, m.host_port) for m in sandbox.port_mappings] == [(80, 8080)]


def test_root_is_forbidden_where_the_pod_says_so() -> None:
    made = pod(container(), securityContext={"runAsNonRoot": True})
    for image in (pb.Image(), pb.Image(uid=pb.Int64Value(value=0)), pb.Image(username="someone")):
        with pytest.raises(ConfigError):
            security.security_context(made, container(), image)
    allowed = security.security_context(made, container(), pb.Image(uid=pb.Int64Value(value=1000)))
    assert allowed.run_as_user.value == 1000


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("KEY='a b'", "a b"),
        ("# note\r\n\r\n  X='KEY=1' # more\r\nKEY='$(A) \\ \"#'\r\nKEY='second'", '$(A) \\ "#'),
        ("X='one\nKEY=two'\nKEY='three\nfour'\n", "three\nfour"),
        ("KEY=''", ""),
        ("KEYS='1'\n# KEY='2'", None),
    ],
)
def test_values_of_an_env_file(text: str, expected: str | None) -> None:
    assert envfile.value_of(text, "KEY") == expected


@pytest.mark.parametrize("line", ["KEY=plain", 'KEY="double"', "KEY='open", "KEY", "KEY='a'b", "='a'"])
def test_a_wrong_line_of_an_env_file_is_named(line: str) -> None:
    with pytest.raises(ValueError, match="line 2 is not"):
        envfile.value_of(f"A='1'\n{line}\n", "KEY")


def test_an_env_file_must_be_a_file_inside_its_volume(tmp_path: Path) -> None:
    (tmp_path / "env").write_text("A='1'")
    (tmp_path / "link").symlink_to("../outside")
    os.mkfifo(tmp_path / "pipe")
    assert (read_in_volume(tmp_path, "env"), read_in_volume(tmp_path, "none")) == ("A='1'", None)
    with pytest.raises(OSError, match="leads outside"):
        read_in_volume(tmp_path, "link")
    with pytest.raises(ConfigError, match="no regular file"):
        read_in_volume(tmp_path, "pipe")


@pytest.mark.parametrize(
    "fields",
    [
        {"envFrom": [{"secretRef": {"name": "s"}}]},
        {"env": [{"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "s", "key": "KEY"}}}]},
    ],
)
def test_a_value_with_a_nul_is_refused_and_not_quoted(fields: dict[str, object]) -> None:
    sources = Sources(secrets={"s": {"data": {"KEY": "b3BlbgBzZXNhbWU="}}})
    with pytest.raises(ConfigError) as refusal:
        environment(pod(), container(**fields), sources)
    assert str(refusal.value) == r'invalid environment variable "KEY": value contains nul byte (\x00)'
