"""Every check of the Pod Security Standards: refused pods, messages, and the version that added the check."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from apiserver.admission.podsecurity.checks import APPARMOR, SECCOMP, SECCOMP_POD
from apiserver.admission.podsecurity.policy import Defaults, Standard, checks_of, policy_of, violations
from componentbase import features

UNCONFINED = {"type": "Unconfined"}
SAFE = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "runAsNonRoot": True,
    "seccompProfile": {"type": "RuntimeDefault"},
}


def spec(*contexts: Object | None, **members: Any) -> Object:
    listed = [
        {"name": "abc"[at], **({"securityContext": given} if given is not None else {})}
        for at, given in enumerate(contexts or (None,))
    ]
    return {"containers": listed, **members}


def baseline(given: Object, version: str = "latest", **metadata: Any) -> str:
    return violations(Standard("baseline", version), metadata, given)


def restricted(given: Object, version: str = "latest") -> str:
    return violations(Standard("restricted", version), {}, given)


@pytest.mark.parametrize(
    ("given", "text"),
    [
        (
            spec({"privileged": True}),
            'privileged (container "a" must not set securityContext.privileged=true)',
        ),
        (
            spec({"privileged": True}, {"privileged": True}),
            'privileged (containers "a", "b" must not set securityContext.privileged=true)',
        ),
        (spec(hostNetwork=True, hostIPC=True), "host namespaces (hostNetwork=true, hostIPC=true)"),
        (
            spec(volumes=[{"name": "n", "nfs": {}}, {"name": "h", "hostPath": {}}]),
            'hostPath volumes (volume "h")',
        ),
        (spec(volumes=[{"name": "v", "hostPath": {"path": "/"}}]), 'hostPath volumes (volume "v")'),
        (
            {"containers": [{"name": "a", "ports": [{"containerPort": 1, "hostPort": 80}]}]},
            'hostPort (container "a" uses hostPort 80)',
        ),
        (
            spec({"capabilities": {"add": ["SYS_ADMIN", "CHOWN"]}}),
            'non-default capabilities (container "a" must not include "SYS_ADMIN" in '
            "securityContext.capabilities.add)",
        ),
        (
            spec({"appArmorProfile": {"type": "Unconfined"}}),
            'forbidden AppArmor profile (container "a" must not set AppArmor profile type to "Unconfined")',
        ),
        (
            spec({"seLinuxOptions": {"type": "spc_t", "user": "u"}}),
            'seLinuxOptions (container "a" set forbidden securityContext.seLinuxOptions: type "spc_t"; user '
            "may not be set)",
        ),
        (
            spec({"procMount": "Unmasked"}),
            'procMount (container "a" must not set securityContext.procMount to "Unmasked")',
        ),
        (
            spec(securityContext={"seccompProfile": {"type": "Unconfined"}}),
            'seccompProfile (pod must not set securityContext.seccompProfile.type to "Unconfined")',
        ),
        (
            spec(
                securityContext={"sysctls": [{"name": "kernel.msgmax"}, {"name": "net.ipv4.tcp_syncookies"}]}
            ),
            "forbidden sysctls (kernel.msgmax)",
        ),
        (
            spec({"windowsOptions": {"hostProcess": True}}),
            'hostProcess (container "a" must not set securityContext.windowsOptions.hostProcess=true)',
        ),
        (
            {"containers": [{"name": "a", "livenessProbe": {"httpGet": {"host": "h"}}}]},
            'probe or lifecycle host (container "a" uses probe or lifecycle host "h")',
        ),
    ],
)
def test_baseline(given: Object, text: str) -> None:
    assert baseline(given) == text
    assert violations(Standard(), {}, given) == ""


def test_init_and_ephemeral_containers_count() -> None:
    for name in ("initContainers", "ephemeralContainers"):
        assert baseline({**spec(), name: [{"name": "i", "securityContext": {"privileged": True}}]})


def test_apparmor_annotations() -> None:
    key = "container.apparmor.security.beta.kubernetes.io/a"
    assert baseline(spec(), annotations={key: "localhost/x"}) == ""
    assert baseline(spec(), annotations={key: "unconfined"}) == (
        f'forbidden AppArmor profile (annotation must not set AppArmor profile type to "{key}="unconfined"")'
    )
    assert baseline(spec({"appArmorProfile": UNCONFINED}), annotations={key: "unconfined"}).startswith(
        'forbidden AppArmor profiles (container "a" and annotation must not set AppArmor profile type to "Unc'
    )


@pytest.mark.parametrize(
    ("version", "key", "value", "allowed"),
    [
        ("v1.18", SECCOMP_POD, "unconfined", False),
        ("v1.18", SECCOMP_POD, "", False),
        ("v1.19", SECCOMP_POD, "unconfined", True),
        ("v1.18", SECCOMP_POD, "docker/default", True),
        ("v1.18", f"{SECCOMP}a", "unconfined", False),
        ("v1.18", f"{SECCOMP}a", "localhost/p", True),
        ("v1.18", f"{SECCOMP}absent", "unconfined", True),
    ],
)
def test_seccomp_annotations_count_before_the_field_existed(
    version: str, key: str, value: str, allowed: bool
) -> None:
    text = "" if allowed else f'seccompProfile (forbidden annotation {key}="{value}")'
    assert baseline(spec(), version, annotations={key: value}) == text


@pytest.mark.parametrize(
    ("context", "what"),
    [
        ({"runAsUser": 0}, "runAsUser=0"),
        ({"runAsNonRoot": False}, "securityContext.runAsNonRoot=false"),
        ({"seccompProfile": UNCONFINED}, 'securityContext.seccompProfile.type to "Unconfined"'),
        ({"appArmorProfile": UNCONFINED}, 'AppArmor profile type to "Unconfined"'),
        ({"windowsOptions": {"hostProcess": True}}, "securityContext.windowsOptions.hostProcess=true"),
    ],
)
def test_pod_and_containers_share_one_sentence(context: Object, what: str) -> None:
    text = restricted(spec(SAFE | context, SAFE, securityContext=context))
    assert text.endswith(f' (pod and container "a" must not set {what})')


@pytest.mark.parametrize("wrong", [{"runAsNonRoot": False}, {"seccompProfile": UNCONFINED}])
def test_a_wrong_value_hides_a_missing_one(wrong: Object) -> None:
    text = restricted(spec(SAFE | wrong, SAFE | dict.fromkeys(wrong)))
    assert 'container "a" must not set' in text and '"b"' not in text


def test_messages_sort_their_values() -> None:
    ports = [{"hostPort": port} for port in (9, 80, 100)]
    assert baseline({"containers": [{"name": "a", "ports": ports}]}).endswith("uses hostPorts 100, 80, 9)")
    probed = [{"name": name, "startupProbe": {"tcpSocket": {"host": name}}} for name in "ba"]
    assert baseline({"containers": probed}).endswith('"a", "b" use probe or lifecycle hosts "a", "b")')
    options = spec(
        {"seLinuxOptions": {"type": "z", "role": "r"}}, {"seLinuxOptions": {"type": "y", "user": "u"}}
    )
    assert baseline(options).endswith(': types "y", "z"; user may not be set; role may not be set)')


@pytest.mark.parametrize(
    ("version", "sysctl", "allowed"),
    [
        ("v1.26", "net.ipv4.ip_local_reserved_ports", False),
        ("v1.27", "net.ipv4.ip_local_reserved_ports", True),
        ("v1.28", "net.ipv4.tcp_fin_timeout", False),
        ("v1.29", "net.ipv4.tcp_fin_timeout", True),
        ("v1.32", "net.ipv4.tcp_rmem", True),
        ("v1.36", "net.ipv4.tcp_notsent_lowat", False),
        ("latest", "net.ipv4.tcp_notsent_lowat", True),
        ("v1.37", "net.ipv4.tcp_slow_start_after_idle", True),
    ],
)
def test_versions(version: str, sysctl: str, allowed: bool) -> None:
    given = spec(securityContext={"sysctls": [{"name": sysctl}]})
    assert (baseline(given, version) == "") is allowed


def test_the_latest_standard_is_that_of_the_emulated_version() -> None:
    given = spec(securityContext={"sysctls": [{"name": "net.ipv4.tcp_notsent_lowat"}]})
    assert baseline(given) == ""
    with features.configured([], ["1.36"]):
        assert baseline(given) == baseline(given, "v1.37") != ""


def test_a_plain_pod_violates_restricted_in_the_words_of_kubernetes() -> None:
    assert restricted(spec()) == (
        'allowPrivilegeEscalation != false (container "a" must set '
        "securityContext.allowPrivilegeEscalation=false), unrestricted capabilities (container "
        '"a" must set securityContext.capabilities.drop=["ALL"]), runAsNonRoot != true (pod or container "a" '
        "must set securityContext.runAsNonRoot=true), seccompProfile (pod or container "
        '"a" must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost")'
    )
    assert restricted(spec(SAFE)) == ""


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({"runAsUser": 0}, 'runAsUser=0 (container "a" must not set runAsUser=0)'),
        (
            {"runAsNonRoot": False},
            'runAsNonRoot != true (container "a" must not set securityContext.runAsNonRoot=false)',
        ),
        (
            {"capabilities": {"drop": ["ALL"], "add": ["NET_BIND_SERVICE", "CHOWN"]}},
            'unrestricted capabilities (container "a" must not include "CHOWN" in '
            "securityContext.capabilities.add)",
        ),
        (
            {"seccompProfile": {"type": "Unconfined"}},
            'seccompProfile (container "a" must not set securityContext.seccompProfile.type to "Unconfined")',
        ),
    ],
)
def test_restricted(change: Object, text: str) -> None:
    assert restricted(spec({**SAFE, **change})) == text


def test_restricted_volumes_take_the_place_of_host_paths() -> None:
    volumes = [{"name": "h", "hostPath": {}}, {"name": "n", "nfs": {}}, {"name": "i", "image": {}}]
    assert restricted(spec(SAFE, volumes=volumes)) == (
        'restricted volume types (volumes "h", "n" use restricted volume types "hostPath", "nfs")'
    )


def test_older_versions_require_less() -> None:
    assert "runAsUser" not in [check.id for check in checks_of(Standard("restricted", "v1.22"))]
    assert restricted({**spec(), "os": {"name": "windows"}}, "v1.24") != ""
    assert "seccompProfile" not in restricted({**spec(), "os": {"name": "windows"}}, "v1.25")
    assert checks_of(Standard("restricted", "v1.99")) == checks_of(Standard("restricted"))


def test_labels() -> None:
    prefix = "pod-security.kubernetes.io/"
    policy = policy_of(
        {f"{prefix}enforce": "baseline", f"{prefix}enforce-version": "v1.30", f"{prefix}warn": "restricted"}
    )
    assert (str(policy.enforce), str(policy.warn), str(policy.audit)) == (
        "baseline:v1.30",
        "restricted:latest",
        "privileged:latest",
    )
    wrong = policy_of({f"{prefix}enforce": "strict", f"{prefix}audit-version": "1.2"})
    assert len(wrong.wrong) == 2 and wrong.enforce.level == "restricted"
    assert policy_of({f"{prefix}enforce": "strict"}).warn == Standard()


def test_what_is_enforced_is_warned_about_where_no_label_sets_warn() -> None:
    """Workloads are not refused, so their users get a warning about the pods that will be."""
    prefix = "pod-security.kubernetes.io/"
    enforced = {f"{prefix}enforce": "baseline", f"{prefix}enforce-version": "v1.30"}
    assert policy_of(enforced).warn == Standard("baseline", "v1.30")
    assert policy_of({**enforced, f"{prefix}warn-version": "v1.31"}).warn == Standard("baseline", "v1.31")
    assert policy_of({**enforced, f"{prefix}warn": "privileged"}).warn == Standard()
    assert policy_of(enforced, Defaults(warn=Standard("baseline"))).warn == Standard("baseline")


def test_pods_with_users_of_their_own_may_do_more() -> None:
    root = {**SAFE, "runAsNonRoot": False, "runAsUser": 0}
    unmasked = {**SAFE, "procMount": "Unmasked"}
    assert restricted(spec(root, hostUsers=False)) == ""
    assert restricted(spec(root, hostUsers=False), "v1.34") != "" != restricted(spec(root))
    assert baseline(spec(unmasked, hostUsers=False)) == ""
    assert baseline(spec(unmasked, hostUsers=False), "v1.34") != "" != baseline(spec(unmasked))
    assert restricted(spec(unmasked, hostUsers=False)) == (
        'procMount (container "a" must not set securityContext.procMount to "Unmasked")'
    )


def test_violations_of_the_baseline_come_first() -> None:
    text = restricted(spec({**SAFE, "privileged": True, "allowPrivilegeEscalation": True}))
    assert text.startswith("privileged (") and ", allowPrivilegeEscalation != false (" in text


@pytest.mark.parametrize(
    ("field", "text"),
    [("type", 'type "x"'), ("user", "user may not be set"), ("role", "role may not be set")],
)
def test_each_selinux_option_alone(field: str, text: str) -> None:
    assert baseline(spec({"seLinuxOptions": {field: "x"}})).endswith(f"seLinuxOptions: {text})")


def test_harmless_neighbours_of_forbidden_settings() -> None:
    given = spec({name: SAFE[name] for name in ("allowPrivilegeEscalation", "capabilities")})
    given["containers"][0]["ports"] = [{"containerPort": 80}]
    given["securityContext"] = SAFE | {"sysctls": [{"name": "net.ipv4.tcp_syncookies"}]}
    assert restricted(given) == baseline(given, annotations={f"{APPARMOR}a": "runtime/default"}) == ""
    assert baseline(spec({"procMount": "Unmasked"}, {})).endswith('procMount to "Unmasked")')


def test_a_stricter_check_replaces_that_of_the_baseline() -> None:
    assert restricted(spec(SAFE, volumes=[{"name": "v", "hostPath": {"path": "/"}}])).startswith(
        "restricted volume"
    )
