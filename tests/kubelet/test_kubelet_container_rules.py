"""Tables for what the runtime is told: names, DNS, ports, users, namespaces and environment variables."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from kubelet.cri.pb import api_pb2 as pb
from kubelet.pods import config, security
from kubelet.pods.environment import ConfigError, Sources, environment, field_value, resource_value
from kubelet.pods.sysctls import forbidden_sysctl
from tests.kubelet.builders import container, pod

CLUSTER_DNS, HOST_DNS = "10.32.0.10", "192.0.2.53"
NODE = config.NodeFacts("worker-0", (), (CLUSTER_DNS,), host_dns=((HOST_DNS,), ("lab",), ("rotate",)))


@pytest.mark.parametrize(
    ("spec", "node", "servers", "options"),
    [
        ({"dnsPolicy": "Default"}, NODE, [HOST_DNS], ["rotate"]),
        ({}, replace(NODE, cluster_dns=()), [HOST_DNS], ["rotate"]),
        ({"dnsPolicy": "ClusterFirstWithHostNet", "hostNetwork": True}, NODE, [CLUSTER_DNS], ["ndots:5"]),
        ({"dnsConfig": {"nameservers": [HOST_DNS, CLUSTER_DNS]}}, NODE, [CLUSTER_DNS, HOST_DNS], ["ndots:5"]),
        ({"dnsConfig": {"options": [{"name": "ndots", "value": "0"}]}}, NODE, [CLUSTER_DNS], ["ndots:0"]),
    ],
)
def test_the_resolver_of_a_pod(spec: Any, node: Any, servers: list[str], options: list[str]) -> None:
    resolver = config.dns(pod(**spec), node)
    assert (resolver.servers, resolver.options) == (servers, options)


@pytest.mark.parametrize(
    ("servers", "searches", "warned"), [(2, 31, []), (3, 31, ["Nameserver"]), (2, 32, ["Search"])]
)
def test_a_resolver_has_at_most_3_servers_and_32_domains(servers: int, searches: int, warned: Any) -> None:
    added = {
        "nameservers": [f"192.0.2.{number}" for number in range(servers)],
        "searches": ["lab", *(f"domain-{number}" for number in range(searches))],
    }
    made = pod(dnsPolicy="Default", dnsConfig=added)
    resolver = config.dns(made, NODE)
    assert (len(resolver.servers), len(resolver.searches)) == (3, 32)
    assert [warning.split()[0] for warning in config.dns_warnings(made, NODE)] == warned


@pytest.mark.parametrize(
    ("name", "spec", "hostname"),
    [
        ("a" * 64, {}, "a" * 63),
        ("a" * 62 + "-b", {}, "a" * 62),
        ("web", {"hostNetwork": True}, ""),
        ("web", {"setHostnameAsFQDN": True}, "web"),
        ("a" * 39, {"setHostnameAsFQDN": True, "subdomain": "sub"}, "a" * 39 + ".sub.ns.svc.cluster.local"),
    ],
)
def test_a_hostname_has_63_characters_or_64_with_its_domain(name: str, spec: Any, hostname: str) -> None:
    made = pod(**spec)
    made["metadata"]["name"] = name
    assert config.sandbox_config(made, NODE, 0).hostname == hostname


def test_only_host_ports_are_mapped_and_one_container_makes_the_sandbox_privileged() -> None:
    ports = [{"containerPort": 80}, {"containerPort": 53, "hostPort": 5353, "protocol": "UDP"}]
    init = container(
        "init", ports=[{"containerPort": 1, "hostPort": 1}], securityContext={"privileged": True}
    )
    sandbox = config.sandbox_config(pod(container(ports=ports), init=(init,)), NODE, 0)
    assert [(each.host_port, each.protocol) for each in sandbox.port_mappings] == [(5353, pb.UDP)]
    assert sandbox.linux.security_context.privileged


@pytest.mark.parametrize(("deletion", "seconds"), [(None, 20), (0, 0), (60, 60)])
def test_the_grace_period_of_a_deletion_replaces_that_of_the_spec(deletion: int | None, seconds: int) -> None:
    made = pod(terminationGracePeriodSeconds=20)
    made["metadata"]["deletionGracePeriodSeconds"] = deletion
    assert config.grace_period(made) == seconds


@pytest.mark.parametrize(
    ("spec", "target", "expected"),
    [
        ({}, "", (pb.POD, pb.POD, pb.CONTAINER)),
        ({}, "c-0", (pb.POD, pb.POD, pb.TARGET)),
        ({"shareProcessNamespace": True}, "c-0", (pb.POD, pb.POD, pb.POD)),
        ({"hostNetwork": True}, "", (pb.NODE, pb.POD, pb.CONTAINER)),
        ({"hostIPC": True}, "", (pb.POD, pb.NODE, pb.CONTAINER)),
        ({"hostPID": True}, "", (pb.POD, pb.POD, pb.NODE)),
    ],
)
def test_each_namespace_is_shared_on_its_own(spec: Any, target: str, expected: Any) -> None:
    options = security.namespaces(spec, target=target)
    assert (options.network, options.ipc, options.pid) == expected
    assert options.target_id == (target if options.pid == pb.TARGET else "")
    assert options.userns_options.mode == pb.NODE


def context_of(of_pod: Any, own: Any, image: pb.Image | None = None) -> pb.LinuxContainerSecurityContext:
    secured = container(securityContext=own)
    return security.security_context(pod(secured, securityContext=of_pod), secured, image)


def user_and_group(context: Any) -> tuple[int | None, ...]:
    fields = ("run_as_user", "run_as_group")
    return tuple(getattr(context, name).value if context.HasField(name) else None for name in fields)


NUMBERED, NAMED = pb.Image(uid=pb.Int64Value(value=7)), pb.Image(username="web")


@pytest.mark.parametrize(
    ("of_pod", "own", "image", "expected"),
    [
        ({}, {"runAsGroup": 0}, NUMBERED, ("", 7, 0)),
        ({}, {"runAsGroup": 2}, NAMED, ("web", None, 2)),
        ({}, {"runAsGroup": 2}, pb.Image(), ("", 0, 2)),
        ({"runAsUser": 1, "runAsGroup": 2}, {"runAsUser": 0}, NUMBERED, ("", 0, 2)),
        ({"runAsUser": 1}, {"runAsNonRoot": True}, NAMED, ("", 1, None)),
        ({"runAsNonRoot": True}, {"runAsNonRoot": False}, NAMED, ("web", None, None)),
    ],
)
def test_the_user_comes_from_container_pod_or_image(of_pod: Any, own: Any, image: Any, expected: Any) -> None:
    context = context_of(of_pod, own, image)
    assert (context.run_as_username, *user_and_group(context)) == expected


@pytest.mark.parametrize(
    ("own", "image", "message"),
    [
        ({"runAsUser": 0}, NUMBERED, "runAsUser breaks non-root policy"),
        ({}, NAMED, "non-numeric user"),
        ({}, pb.Image(), "image will run as root"),
    ],
)
def test_run_as_non_root_names_the_cause(own: Any, image: pb.Image, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        context_of({"runAsNonRoot": True}, own, image)


@pytest.mark.parametrize(
    ("of_pod", "identity", "groups"),
    [
        ({"runAsUser": 0, "fsGroup": 0}, (0, None), [0]),
        ({"runAsUser": 1, "runAsGroup": 0}, (1, 0), []),
        ({"fsGroup": 2, "supplementalGroups": [3]}, (None, None), [2, 3]),
    ],
)
def test_the_sandbox_has_the_user_and_groups_of_its_pod(of_pod: Any, identity: Any, groups: Any) -> None:
    context = security.sandbox_security({"securityContext": of_pod}, None, privileged=False)
    assert (user_and_group(context), sorted(context.supplemental_groups)) == (identity, groups)
    assert context.supplemental_groups_policy == pb.Merge


@pytest.mark.parametrize(
    ("own", "masked", "no_new_privileges"),
    [
        ({}, True, False),
        ({"allowPrivilegeEscalation": False}, True, True),
        ({"procMount": "Unmasked"}, False, False),
        ({"privileged": True}, False, False),
    ],
)
def test_proc_is_masked_by_default(own: Any, masked: bool, no_new_privileges: bool) -> None:
    context = context_of({}, own)
    assert ("/proc/kcore" in context.masked_paths, "/proc/sys" in context.readonly_paths) == (masked, masked)
    assert context.no_new_privs == no_new_privileges


@pytest.mark.parametrize(
    ("own", "path"),
    [({}, "/var/lib/kubelet/seccomp/audit"), ({"seccompProfile": {"type": "Unconfined"}}, "")],
)
def test_the_seccomp_profile_of_a_container_replaces_that_of_its_pod(own: Any, path: str) -> None:
    of_pod = {"seccompProfile": {"type": "Localhost", "localhostProfile": "audit"}}
    assert context_of(of_pod, own).seccomp.localhost_ref == path


@pytest.mark.parametrize(
    ("name", "forbidden"),
    [("kernel/msgmax", False), ("kernel.sem", False), ("kernel.sem_next_id", True), ("kernel.shmall", True)],
)
def test_an_unsafe_sysctl_needs_its_name_or_a_pattern(name: str, forbidden: bool) -> None:
    sysctls = [{"name": "kernel.shm_rmid_forced"}, {"name": name}]
    spec = {"hostNetwork": True, "securityContext": {"sysctls": sysctls}}
    cause = forbidden_sysctl(spec, ["kernel.msg*", "kernel.sem"])
    assert cause.startswith(f'"{name}" not allow') if forbidden else not cause


SOURCES = Sources(
    configmaps={"settings": {"data": {"A": "plain", "EMPTY": ""}}},
    secrets={"settings": {"data": {"A": "aGlkZGVu"}}},
    files={("volume", "env"): "A='filed'"},
)
SETTINGS, FILE = {"name": "settings"}, {"volumeName": "volume", "path": "env"}


def from_key(kind: str, **reference: Any) -> dict[str, Any]:
    return {"env": [{"name": "A", "valueFrom": {kind: reference}}]}


@pytest.mark.parametrize(
    ("fields", "value"),
    [
        ({"envFrom": [{"configMapRef": SETTINGS}, {"secretRef": SETTINGS}]}, "hidden"),
        ({"envFrom": [{"secretRef": SETTINGS}, {"configMapRef": SETTINGS}]}, "plain"),
        ({"envFrom": [{"secretRef": {"name": "absent", "optional": True}}]}, None),
        (from_key("configMapKeyRef", key="EMPTY", **SETTINGS), ""),
        (from_key("secretKeyRef", key="B", optional=True, **SETTINGS), None),
        (from_key("fileKeyRef", key="A", **FILE), "filed"),
        (from_key("fileKeyRef", key="B", optional=True, **FILE), None),
    ],
)
def test_the_last_source_wins_and_an_optional_one_may_be_absent(fields: Any, value: str | None) -> None:
    assert environment(pod(), container(**fields), SOURCES).get("A") == value


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"envFrom": [{"secretRef": {"name": "absent"}}]}, 'secret "absent" not found'),
        (from_key("secretKeyRef", key="B", **SETTINGS), "key B in Secret ns/settings"),
        (from_key("fileKeyRef", key="B", **FILE), 'key "B" not found'),
        (from_key("resourceFieldRef", containerName="absent", resource="limits.cpu"), "absent not found"),
    ],
)
def test_a_required_source_must_exist(fields: Any, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        environment(pod(), container(**fields), SOURCES)


@pytest.mark.parametrize(
    ("namespace", "name", "port"),
    [("ns", "web", "53"), ("default", "web", None), ("other", "kubernetes", None)],
)
def test_which_services_become_variables(namespace: str, name: str, port: str | None) -> None:
    spec = {"clusterIP": "10.32.0.7", "ports": [{"port": 53}]}
    sources = Sources(services=[{"metadata": {"name": name, "namespace": namespace}, "spec": spec}])
    assert environment(pod(), container(), sources).get(f"{name.upper()}_SERVICE_PORT") == port


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("metadata.labels", 'a="1"\nb="2"'),
        ("metadata.labels['b']", "2"),
        ("metadata.annotations['b']", ""),
        ("metadata.annotations['a']", 'é"\n\x7f\x80\uffff\U000e0001'),
        ("metadata.annotations", r'a="é\"\n\x7f\u0080\uffff\U000e0001"'),
    ],
)
def test_the_downward_api_sorts_and_quotes_only_whole_maps(path: str, value: str) -> None:
    metadata = {"labels": {"b": "2", "a": "1"}, "annotations": {"a": 'é"\n\x7f\x80\uffff\U000e0001'}}
    assert field_value(pod() | {"metadata": metadata}, path, Sources()) == value


@pytest.mark.parametrize(
    ("own", "pod_limit", "reference", "value"),
    [
        ({"limits": {"cpu": "1001m"}}, "4", {"resource": "limits.cpu", "divisor": "0"}, "2"),
        ({"limits": {"cpu": "0"}}, "4", {"resource": "limits.cpu"}, "4"),
        ({}, "0", {"resource": "limits.cpu"}, "8"),
        ({}, "4", {"resource": "requests.cpu"}, "0"),
        ({"requests": {"cpu": "250m"}}, "4", {"resource": "requests.cpu", "divisor": "1m"}, "250"),
        ({"requests": {"memory": "1025"}}, "4", {"resource": "requests.memory", "divisor": "1Ki"}, "2"),
    ],
)
def test_a_resource_is_rounded_up_and_only_a_limit_is_inherited(
    own: Any, pod_limit: str, reference: Any, value: str
) -> None:
    made = pod(container(), container("other", resources=own), resources={"limits": {"cpu": pod_limit}})
    assert resource_value(made, container(), {"containerName": "other", **reference}, {"cpu": "8"}) == value


@pytest.mark.parametrize("kind", ["seccompProfile", "appArmorProfile"])
def test_a_local_profile_needs_a_name(kind: str) -> None:
    with pytest.raises(ConfigError, match="localhostProfile must be set"):
        context_of({kind: {"type": "Localhost", "localhostProfile": ""}}, {})
