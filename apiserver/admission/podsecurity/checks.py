"""The checks of the Pod Security Standards (k8s.io/pod-security-admission/policy). Pure.

Each check returns the violations of a pod as one text, or "". The checks of `baseline` come first,
then those of `restricted`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, NamedTuple

from apimachinery.field import quote
from apimachinery.podresources import containers_of

Object = Mapping[str, Any]
Run = Callable[[Object, Object], str]  # pod metadata and spec


class Check(NamedTuple):
    """A check that applies from the minor version `since` until the next one with the same id.
    `overrides` are the ids of baseline checks that it replaces.
    """

    id: str
    level: str
    since: int
    reason: str | Run
    run: Run
    overrides: tuple[str, ...] = ()


# -- shared helpers -----------------------------------------------------------------------------------------


def security(owner: Object) -> Mapping[str, Any]:
    return owner.get("securityContext") or {}


def names(found: Sequence[str], noun: str = "container") -> str:
    """The names in a message: `container "a"` or `containers "a", "b"`."""
    return f"{plural(noun, found)} {', '.join(quote(name) for name in found)}"


def those(spec: Object, wrong: Callable[[Object], object]) -> list[str]:
    return [item.get("name", "") for item in containers_of(spec) if wrong(item)]


def about(found: Sequence[str], what: str) -> str:
    return f"{names(found)} {what}" if found else ""


def setters(spec: Object, wrong: Callable[[Object], object]) -> list[str]:
    """The pod and the containers whose security context is wrong, for a message."""
    found = those(spec, wrong)
    return [*(["pod"] if wrong(spec) else []), *([names(found)] if found else [])]


def must_not_set(spec: Object, wrong: Callable[[Object], object], what: str) -> str:
    found = setters(spec, wrong)
    return f"{' and '.join(found)} must not set {what}" if found else ""


def plural(noun: str, found: Collection[object]) -> str:
    return noun if len(found) == 1 else f"{noun}s"


def uses(found: Collection[object]) -> str:
    return "uses" if len(found) == 1 else "use"


def values(found: Sequence[str]) -> str:
    """The distinct values, sorted and quoted."""
    return ", ".join(quote(value) for value in sorted(set(found)))


def joined(parts: Sequence[str]) -> str:
    return "; ".join(part for part in parts if part)


def linux_only(check: Run) -> Run:
    """Wrap a check so that Windows pods pass."""
    return lambda metadata, spec: (
        "" if (spec.get("os") or {}).get("name") == "windows" else check(metadata, spec)
    )


def own_users(check: Run) -> Run:
    """Wrap a check so that pods with their own user namespace pass."""
    return lambda metadata, spec: "" if spec.get("hostUsers") is False else check(metadata, spec)


# -- baseline -----------------------------------------------------------------------------------------------

CAPABILITIES = frozenset(
    [
        "AUDIT_WRITE",
        "CHOWN",
        "DAC_OVERRIDE",
        "FOWNER",
        "FSETID",
        "KILL",
        "MKNOD",
        "NET_BIND_SERVICE",
        "SETFCAP",
        "SETGID",
        "SETPCAP",
        "SETUID",
        "SYS_CHROOT",
    ]
)
APPARMOR = "container.apparmor.security.beta.kubernetes.io/"
SECCOMP_POD = "seccomp.security.alpha.kubernetes.io/pod"
SECCOMP = "container.seccomp.security.alpha.kubernetes.io/"
PROFILES = ("", "RuntimeDefault", "Localhost")
SYSCTLS = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.ping_group_range",
]
SYSCTLS_27 = [*SYSCTLS, "net.ipv4.ip_local_reserved_ports"]
SYSCTLS_29 = [
    *SYSCTLS_27,
    *("net.ipv4.tcp_keepalive_time", "net.ipv4.tcp_fin_timeout"),
    *("net.ipv4.tcp_keepalive_intvl", "net.ipv4.tcp_keepalive_probes"),
]
SYSCTLS_32 = [*SYSCTLS_29, "net.ipv4.tcp_rmem", "net.ipv4.tcp_wmem"]
SYSCTLS_37 = [*SYSCTLS_32, "net.ipv4.tcp_slow_start_after_idle", "net.ipv4.tcp_notsent_lowat"]
SELINUX = ("", "container_t", "container_init_t", "container_kvm_t")


def _privileged(_: Object, spec: Object) -> str:
    found = those(spec, lambda item: bool(security(item).get("privileged")))
    return about(found, "must not set securityContext.privileged=true")


def _host_namespaces(_: Object, spec: Object) -> str:
    return ", ".join(f"{name}=true" for name in ("hostNetwork", "hostPID", "hostIPC") if spec.get(name))


def _host_paths(_: Object, spec: Object) -> str:
    found = [item.get("name", "") for item in spec.get("volumes") or () if item.get("hostPath") is not None]
    return names(found, "volume") if found else ""


def _host_ports(_: Object, spec: Object) -> str:
    def ports(item: Object) -> list[str]:
        return [str(port["hostPort"]) for port in item.get("ports") or () if port.get("hostPort")]

    found = those(spec, ports)
    used = sorted({port for item in containers_of(spec) for port in ports(item)})  # as texts, like Kubernetes
    return about(found, f"{uses(found)} {plural('hostPort', used)} {', '.join(used)}")


def _added(item: Object) -> list[str]:
    return (security(item).get("capabilities") or {}).get("add") or []


def _capabilities(_: Object, spec: Object) -> str:
    return _forbidden_capabilities(spec, CAPABILITIES)


def _forbidden_capabilities(spec: Object, allowed: frozenset[str]) -> str:
    wrong = [name for item in containers_of(spec) for name in _added(item) if name not in allowed]
    found = those(spec, lambda item: any(name not in allowed for name in _added(item)))
    return about(found, f"must not include {values(wrong)} in securityContext.capabilities.add")


def _bad_profile(owner: Object, field: str) -> str:
    """The type of a seccomp or AppArmor profile, if it is forbidden."""
    given = (security(owner).get(field) or {}).get("type") or ""
    return "" if given in PROFILES else str(given)


def _bad_profiles(spec: Object, field: str) -> list[str]:
    return sorted({_bad_profile(owner, field) for owner in (spec, *containers_of(spec))} - {""})


def _apparmor_annotations(metadata: Object) -> list[str]:
    return sorted(
        f"{key}={quote(value)}"
        for key, value in (metadata.get("annotations") or {}).items()
        if key.startswith(APPARMOR)
        and value not in ("", "runtime/default")
        and not value.startswith("localhost/")
    )


def _apparmor_values(metadata: Object, spec: Object) -> list[str]:
    return [*_bad_profiles(spec, "appArmorProfile"), *_apparmor_annotations(metadata)]


def _apparmor_reason(metadata: Object, spec: Object) -> str:
    return plural("forbidden AppArmor profile", _apparmor_values(metadata, spec))


def _apparmor(metadata: Object, spec: Object) -> str:
    found = setters(spec, lambda owner: _bad_profile(owner, "appArmorProfile"))
    if annotations := _apparmor_annotations(metadata):
        found.append(plural("annotation", annotations))
    if not found:
        return ""
    listed = ", ".join(f'"{value}"' for value in _apparmor_values(metadata, spec))
    return f"{' and '.join(found)} must not set AppArmor profile type to {listed}"


def _selinux(allowed: tuple[str, ...]) -> Run:
    def options(owner: Object) -> Object:
        return security(owner).get("seLinuxOptions") or {}

    def wrong(owner: Object) -> object:
        given = options(owner)
        return given.get("type", "") not in allowed or given.get("user") or given.get("role")

    def run(_: Object, spec: Object) -> str:
        if not (found := setters(spec, wrong)):
            return ""
        given = [options(owner) for owner in (spec, *containers_of(spec))]
        types = sorted({each.get("type", "") for each in given}.difference(allowed))
        parts = [f"{plural('type', types)} {values(types)}"] if types else []
        parts += [
            f"{name} may not be set" for name in ("user", "role") if any(each.get(name) for each in given)
        ]
        return f"{' and '.join(found)} set forbidden securityContext.seLinuxOptions: {joined(parts)}"

    return run


def _proc_mount(_: Object, spec: Object) -> str:
    def wrong(item: Object) -> str:
        given = security(item).get("procMount") or "Default"
        return "" if given == "Default" else str(given)

    found = those(spec, lambda item: bool(wrong(item)))
    bad = values([wrong(item) for item in containers_of(spec) if wrong(item)])
    return about(found, f"must not set securityContext.procMount to {bad}")


def _seccomp_annotations(metadata: Object, spec: Object) -> str:
    annotations = metadata.get("annotations") or {}
    found = sorted(
        f"{key}={quote(annotations[key])}"
        for key in (SECCOMP_POD, *(SECCOMP + item.get("name", "") for item in containers_of(spec)))
        if annotations.get(key, "runtime/default") not in ("runtime/default", "docker/default")
        and not annotations[key].startswith("localhost/")
    )
    return f"forbidden {plural('annotation', found)} {', '.join(found)}" if found else ""


def _seccomp_baseline(_: Object, spec: Object) -> str:
    what = f"securityContext.seccompProfile.type to {values(_bad_profiles(spec, 'seccompProfile'))}"
    return must_not_set(spec, lambda owner: _bad_profile(owner, "seccompProfile"), what)


def _sysctls(allowed: Sequence[str]) -> Run:
    def run(_: Object, spec: Object) -> str:
        given = [item.get("name", "") for item in security(spec).get("sysctls") or ()]
        return ", ".join(name for name in given if name not in allowed)

    return run


def _host_process(_: Object, spec: Object) -> str:
    def wrong(owner: Object) -> bool:
        return bool((security(owner).get("windowsOptions") or {}).get("hostProcess"))

    return must_not_set(spec, wrong, "securityContext.windowsOptions.hostProcess=true")


def _probe_hosts(_: Object, spec: Object) -> str:
    def hosts(item: Object) -> list[str]:
        lifecycle = item.get("lifecycle") or {}
        handlers = [item.get(name) for name in ("livenessProbe", "readinessProbe", "startupProbe")]
        handlers += [lifecycle.get(name) for name in ("postStart", "preStop")]
        actions = [(each or {}).get(name) or {} for each in handlers for name in ("httpGet", "tcpSocket")]
        return [action["host"] for action in actions if action.get("host")]

    found = those(spec, lambda item: bool(hosts(item)))
    bad = [host for item in containers_of(spec) for host in hosts(item)]
    return about(sorted(found), f"{uses(found)} probe or lifecycle {plural('host', set(bad))} {values(bad)}")


# -- restricted ---------------------------------------------------------------------------------------------

VOLUMES = frozenset(
    [
        "configMap",
        "csi",
        "downwardAPI",
        "emptyDir",
        "ephemeral",
        "image",
        "persistentVolumeClaim",
        "projected",
        "secret",
    ]
)


def _escalation(_: Object, spec: Object) -> str:
    found = those(spec, lambda item: security(item).get("allowPrivilegeEscalation") is not False)
    return about(found, "must set securityContext.allowPrivilegeEscalation=false")


def _drop_all(_: Object, spec: Object) -> str:
    def keeps(item: Object) -> bool:
        return "ALL" not in ((security(item).get("capabilities") or {}).get("drop") or ())

    missing = about(those(spec, keeps), 'must set securityContext.capabilities.drop=["ALL"]')
    return joined([missing, _forbidden_capabilities(spec, frozenset({"NET_BIND_SERVICE"}))])


def _volume_types(_: Object, spec: Object) -> str:
    found, kinds = [], []
    for item in spec.get("volumes") or ():
        kind = next((key for key in item if key != "name"), "unknown")
        if kind not in VOLUMES:
            found.append(item.get("name", ""))
            kinds.append(kind)
    if not found:
        return ""
    types = plural("restricted volume type", set(kinds))
    return f"{names(found, 'volume')} {uses(found)} {types} {values(kinds)}"


def _must_set(spec: Object, field: str, value: str) -> str:
    """The violation if neither the pod nor all of its containers set a field of the security context."""
    if security(spec).get(field) is not None:
        return ""
    found = those(spec, lambda item: security(item).get(field) is None)
    return f"pod or {names(found)} must set securityContext.{field}{value}" if found else ""


def _non_root(_: Object, spec: Object) -> str:
    what = "securityContext.runAsNonRoot=false"
    explicit = must_not_set(spec, lambda owner: security(owner).get("runAsNonRoot") is False, what)
    return explicit or _must_set(spec, "runAsNonRoot", "=true")


def _root_user(_: Object, spec: Object) -> str:
    return must_not_set(spec, lambda owner: security(owner).get("runAsUser") == 0, "runAsUser=0")


def _seccomp_restricted(metadata: Object, spec: Object) -> str:
    wanted = '.type to "RuntimeDefault" or "Localhost"'
    return _seccomp_baseline(metadata, spec) or _must_set(spec, "seccompProfile", wanted)


BASELINE, RESTRICTED = "baseline", "restricted"
CHECKS: tuple[Check, ...] = (
    Check("appArmorProfile", BASELINE, 0, _apparmor_reason, _apparmor),
    Check("capabilities_baseline", BASELINE, 0, "non-default capabilities", _capabilities),
    Check("hostNamespaces", BASELINE, 0, "host namespaces", _host_namespaces),
    Check("hostPathVolumes", BASELINE, 0, "hostPath volumes", _host_paths),
    Check("hostPorts", BASELINE, 0, "hostPort", _host_ports),
    Check("hostProbesAndHostLifecycle", BASELINE, 34, "probe or lifecycle host", _probe_hosts),
    Check("privileged", BASELINE, 0, "privileged", _privileged),
    Check("procMount", BASELINE, 0, "procMount", _proc_mount),
    Check("procMount", BASELINE, 35, "procMount", own_users(_proc_mount)),
    Check("seLinuxOptions", BASELINE, 0, "seLinuxOptions", _selinux(SELINUX)),
    Check("seLinuxOptions", BASELINE, 31, "seLinuxOptions", _selinux((*SELINUX, "container_engine_t"))),
    Check("seccompProfile_baseline", BASELINE, 0, "seccompProfile", _seccomp_annotations),
    Check("seccompProfile_baseline", BASELINE, 19, "seccompProfile", _seccomp_baseline),
    Check("sysctls", BASELINE, 0, "forbidden sysctls", _sysctls(SYSCTLS)),
    Check("sysctls", BASELINE, 27, "forbidden sysctls", _sysctls(SYSCTLS_27)),
    Check("sysctls", BASELINE, 29, "forbidden sysctls", _sysctls(SYSCTLS_29)),
    Check("sysctls", BASELINE, 32, "forbidden sysctls", _sysctls(SYSCTLS_32)),
    Check("sysctls", BASELINE, 37, "forbidden sysctls", _sysctls(SYSCTLS_37)),
    Check("windowsHostProcess", BASELINE, 0, "hostProcess", _host_process),
    Check(
        "allowPrivilegeEscalation",
        RESTRICTED,
        8,
        "allowPrivilegeEscalation != false",
        _escalation,
    ),
    Check(
        "allowPrivilegeEscalation",
        RESTRICTED,
        25,
        "allowPrivilegeEscalation != false",
        linux_only(_escalation),
    ),
    Check(
        "capabilities_restricted",
        RESTRICTED,
        22,
        "unrestricted capabilities",
        _drop_all,
        ("capabilities_baseline",),
    ),
    Check(
        "capabilities_restricted",
        RESTRICTED,
        25,
        "unrestricted capabilities",
        linux_only(_drop_all),
        ("capabilities_baseline",),
    ),
    Check("procMount_restricted", RESTRICTED, 35, "procMount", _proc_mount, ("procMount",)),
    Check("restrictedVolumes", RESTRICTED, 0, "restricted volume types", _volume_types, ("hostPathVolumes",)),
    Check("runAsNonRoot", RESTRICTED, 0, "runAsNonRoot != true", _non_root),
    Check("runAsNonRoot", RESTRICTED, 35, "runAsNonRoot != true", own_users(_non_root)),
    Check("runAsUser", RESTRICTED, 23, "runAsUser=0", _root_user),
    Check("runAsUser", RESTRICTED, 35, "runAsUser=0", own_users(_root_user)),
    Check(
        "seccompProfile_restricted",
        RESTRICTED,
        19,
        "seccompProfile",
        _seccomp_restricted,
        ("seccompProfile_baseline",),
    ),
    Check(
        "seccompProfile_restricted",
        RESTRICTED,
        25,
        "seccompProfile",
        linux_only(_seccomp_restricted),
        ("seccompProfile_baseline",),
    ),
)
