"""Translates the effective kubeadm configuration to fields of a topology. Pure.

As in kind, the first control plane node reads the settings of the whole cluster and `InitConfiguration`, and
every other node reads only `JoinConfiguration`.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath
from typing import Any

from apimachinery.userfiles.nodes import Node
from apimachinery.userfiles.shapes import (
    Choice,
    EvenIfEmpty,
    Field,
    ListOf,
    MapOf,
    Parsed,
    Record,
    Switch,
    Text,
    members,
)
from apiserver.options import BETA
from componentbase import gates, version, wellknown
from deploy.plan.configs import CONTROL_PLANE_TAINT
from deploy.plan.units import PKI
from deploy.topology import fields
from deploy.topology.fields import PATH, FlagValue
from hardway.kind import effective, mounts
from hardway.kind.draft import Document, Draft, Place
from hardway.kind.effective import CRI_SOCKET, SKIP_PROXY
from hardway.kind.mounts import Mount
from hardway.kind.shapes import moot, only, unsupported

type Fields = Mapping[str, Any]
type Flags = dict[str, tuple[str | None, Place]]
COMPONENTS = {"apiServer": "apiserver", "controllerManager": "controllers", "scheduler": "scheduler"}
SKIP_DNS = "addon/coredns"
ETCD_DATA = "/var/lib/etcd"
NOT_BALANCED = "node.kubernetes.io/exclude-from-external-load-balancers"
# If one of these flags is repeated, its values add up. For any other flag, the last value counts.
REPEATABLE = re.compile(
    r"feature-gates|runtime-config|node-labels|api-audiences|\w+-admission-plugins"
    r"|service-account-(issuer|key-file)"
)
ARGUMENT = Record(Field("name", Text()), Field("value", FlagValue(), ""))


@dataclass(frozen=True)
class ExtraArguments:
    """Flags as a mapping (kubeadm's v1beta3), or as a list of names and values (v1beta4).

    The result has the name, the value and the path of each flag.
    """

    title: str = "a mapping of flags, or a list of names and values"

    def read(self, node: Node, where: str) -> list[tuple[str, str | None, str]]:
        if isinstance(node.value, list):
            items = enumerate(ListOf(ARGUMENT).read(node, where))
            return [(each["name"], each["value"], f"{where}[{at}]") for at, each in items]
        flags = MapOf(FlagValue(), Text(), "FLAG").read(node, where)
        return [(name, value, f"{where}.{name}") for name, value in flags.items()]


ARGUMENTS = (Field("extraArgs", ExtraArguments(), (), optional=True), unsupported("extraEnvs"))
VOLUME = Record(
    Field("hostPath", PATH),
    Field("mountPath", PATH),
    *moot("name", "pathType", "readOnly"),
)
COMPONENT = (*ARGUMENTS, Field("extraVolumes", ListOf(VOLUME), ()))
API_SERVER = Record(*COMPONENT, Field("certSANs", ListOf(Text()), ()), *moot("timeoutForControlPlane"))
OWN_PROGRAM = "the cluster runs Hardway's own program"
LOCAL_ETCD = Record(
    *ARGUMENTS,
    Field("dataDir", PATH, ETCD_DATA, optional=True),
    unsupported("imageTag", OWN_PROGRAM),
    *map(unsupported, ("serverCertSANs", "peerCertSANs")),
    *moot("imageRepository"),
)
DISABLED = Field("disabled", Switch(), False)
CLUSTER = Record(
    Field("apiServer", API_SERVER, {}),
    Field("controllerManager", Record(*COMPONENT), {}),
    Field("scheduler", Record(*COMPONENT), {}),
    Field("etcd", Record(Field("local", LOCAL_ETCD, {}), unsupported("external", OWN_PROGRAM)), {}),
    Field(
        "networking",
        Record(
            Field("dnsDomain", Text(), wellknown.CLUSTER_DOMAIN, optional=True),
            Field("podSubnet", Text()),
            Field("serviceSubnet", Text()),
        ),
        {},
    ),
    Field(
        "dns",
        Record(
            DISABLED, only("type", "CoreDNS"), unsupported("imageTag", OWN_PROGRAM), *moot("imageRepository")
        ),
        {},
    ),
    Field("proxy", Record(DISABLED), {}),
    only("certificatesDir", PKI),
    unsupported("kubernetesVersion", "put the version into the tag of the nodes' `image`"),
    unsupported("controlPlaneEndpoint", "set kind's networking.apiServerAddress"),
    unsupported("featureGates", "these are kubeadm's own gates; use kind's `featureGates`"),
    *map(unsupported, ("encryptionAlgorithm", "certificateValidityPeriod", "caCertificateValidityPeriod")),
    *moot("clusterName", "imageRepository"),
)
TAINT = Record(Field("key", Text()), Field("value", Parsed("text", str), ""), Field("effect", Text()))
REGISTRATION = Record(
    Field("name", fields.NAME, "", optional=True),
    Field("kubeletExtraArgs", ExtraArguments(), (), optional=True),
    Field("taints", EvenIfEmpty(ListOf(TAINT)), None),
    only("criSocket", CRI_SOCKET, wellknown.CONTAINERD_SOCKET, f"unix:///var{wellknown.CONTAINERD_SOCKET}"),
    *moot("ignorePreflightErrors", "imagePullPolicy", "imagePullSerial"),
)
ENDPOINT = Field(
    "localAPIEndpoint", Record(only("bindPort", wellknown.API_PORT), unsupported("advertiseAddress")), {}
)
NODE = Record(
    Field("nodeRegistration", REGISTRATION, {}),
    Field("skipPhases", ListOf(Choice((SKIP_PROXY, SKIP_DNS, "preflight", "show-join-command"))), ()),
    ENDPOINT,
    Field("controlPlane", Record(ENDPOINT, *moot("certificateKey")), {}),
    only("dryRun", False),
    only("caCertPath", f"{PKI}/ca.crt"),
    unsupported("patches", "the control plane does not run in pods; use `extraArgs` and `extraVolumes`"),
    *map(unsupported, ("bootstrapTokens", "discovery")),
    *moot("timeouts", "certificateKey"),
)


def read(record: Record, document: Place) -> Fields:
    """Return the fields of an effective document. Raises Invalid."""
    with document.locating():
        return record.read(document.root.value[document.where], document.where)


def _flags(given: Sequence[tuple[str, str | None, str]], document: Place) -> Flags:
    flags: Flags = {}
    for name, value, where in given:
        earlier = flags[name][0] if name in flags and REPEATABLE.fullmatch(name) else None
        joined = f"{earlier},{value}" if earlier and value else value
        # An item of a list has no name, so messages use the path that the flag would have in a mapping.
        named = where if where.endswith(name) else f"{where.rpartition('[')[0]}.{name}"
        flags[name] = joined, Place(Node(None, document.root.line_of(where)), named)
    return flags


def _with_paths(value: str | None, volumes: Sequence[Fields], mounted: Sequence[Mount]) -> str | None:
    """Rewrite a flag's paths from the pod's view to the node's, because our daemons do not run in pods."""

    def moved(found: re.Match[str]) -> str:
        path = PurePosixPath(found[0])
        for volume in sorted(volumes, key=lambda each: -len(each["mountPath"])):
            if path.is_relative_to(volume["mountPath"]):
                return mounts.here(mounted, str(volume["hostPath"] / path.relative_to(volume["mountPath"])))
        return mounts.here(mounted, found[0])

    return value and re.sub(r"(?<![^,])/[^,]*", moved, value)


@dataclass
class Translator:
    """Adds kubeadm's documents to a draft. `first` is the index of the first control plane node.

    `file` is the root of kind's file, which has the lines of the values that the template has taken from it.
    """

    draft: Draft
    file: Place
    mounted: list[Mount]
    first: int
    _gates: dict[str, dict[str, Any]] = field(default_factory=dict)  # by unit

    def _mounts_of(self, node: int) -> list[Mount]:
        return [mount for mount in self.mounted if mount.node == node]

    def cluster(self, given: Fields, document: Place) -> None:
        self._service_account_keys()
        for component, unit in COMPONENTS.items():
            self._component(
                unit, _flags(given[component]["extraArgs"], document), given[component]["extraVolumes"]
            )
        etcd, place = given["etcd"]["local"], document / "etcd" / "local"
        flags = _flags(etcd["extraArgs"], document)
        if etcd["dataDir"] != ETCD_DATA:
            flags.setdefault("data-dir", (etcd["dataDir"], place / "dataDir"))
        self._component("etcdlite", flags, ())
        if kept := mounts.covering(self._mounts_of(self.first), etcd["dataDir"]):
            # The data outlives the cluster's encryption key, and kind stores Secrets without one.
            server = self.draft.topology.get("units", {}).get("apiserver", {}).get("flags", {})
            if "encryption-provider-config" not in server:
                self.draft.set(
                    ("units", "apiserver", "flags", "encryption-provider-config"), None, kept.place
                )
        self.draft.set(
            ("certSANs",), list(given["apiServer"]["certSANs"]), document / "apiServer" / "certSANs"
        )
        if given["dns"]["disabled"]:
            self.draft.topology["addons"]["dns"] = False
        if given["proxy"]["disabled"]:
            self.draft.topology["network"]["proxyMode"] = "none"

    def _service_account_keys(self) -> None:
        """kubeadm uses the keys that it finds on the first node, and kind copies them to the others."""
        own = {mount.at: mount for mount in self._mounts_of(self.first)}
        private, public = own.get(mounts.ACCOUNT_KEY), own.get(mounts.ACCOUNT_PUBLIC_KEY)
        if private is None:
            return
        for unit, flag, key in (
            ("apiserver", "service-account-signing-key-file", private),
            ("apiserver", "service-account-key-file", public or private),
            ("controllers", "service-account-private-key-file", private),
        ):
            self.draft.set(("units", unit, "flags", flag), key.at, key.place)
        for at, host in enumerate(self.draft.topology["hosts"]):
            for key in filter(None, (private, public)):
                if host["role"] == fields.BOTH_ROLES and not mounts.covering(self._mounts_of(at), key.at):
                    self.mounted.append(replace(key, node=at))

    def _component(self, unit: str, flags: Flags, volumes: Sequence[Fields]) -> None:
        if unit != "etcdlite":
            text, origin = flags.pop("feature-gates", ("", self.file))
            self._check_gates(unit, gates.parse((text or "").split(",")), origin)
        if unit == "controllers":
            flags.pop("enable-hostpath-provisioner", None)  # no class of a kind cluster uses it
        if unit == "apiserver":
            self._check_apis(flags)
            if "authorization-config" in flags:  # as kubeadm does
                flags.setdefault("authorization-mode", (None, flags["authorization-config"][1]))
        for name, (value, place) in flags.items():
            here = _with_paths(value, volumes, self._mounts_of(self.first))
            self.draft.set(("units", unit, "flags", name), here, place)
        # A mounted file may refer to another one by its path in the pod.
        hosts = self.draft.topology["hosts"]
        for volume in volumes:
            candidates = [mount for mount in self.mounted if hosts[mount.node]["role"] == fields.BOTH_ROLES]
            paths = map(mounts.normalized, (volume["hostPath"], volume["mountPath"]))
            self.mounted += mounts.repeated_at(candidates, *paths)

    def _check_apis(self, flags: Flags) -> None:
        """Refuse to turn on an API that the server would accept, but not serve."""
        value, place = flags.pop("runtime-config", ("", self.file))
        place = place.or_else(self.file / "runtimeConfig")
        for name, _, state in (each.partition("=") for each in (value or "").split(",")):
            if state != "false" and name in ("api/all", "api/alpha", "api/beta"):
                self.draft.warn(place.flaw(f"{name}: the only alpha or beta API that Hardway has is {BETA}"))
            elif state != "false" and name != BETA and re.search(r"/v\d+(alpha|beta)", name):
                raise place.flaw(f"{name} is not supported, because Hardway does not serve this version")
        if value:
            flags["runtime-config"] = value, place

    def _check_gates(self, unit: str, given: Mapping[str, Any], place: Place) -> None:
        minor = version.minor_of(self.draft.topology.get("kubernetesVersion", version.NEWEST))
        for name, value in given.items():
            origin = (place / name).or_else(self.file / "featureGates" / name)
            if not gates.accepts(name, value, minor=minor):
                raise origin.flaw(gates.refusal(name, value, minor=minor))
            if without_effect := gates.notes({name: value}):
                raise origin.flaw(without_effect[0])
        self._gates[unit] = dict(given)

    def node(self, at: int, document: Place, *, is_alone: bool) -> None:
        """Add the InitConfiguration or JoinConfiguration of a node."""
        given, host = read(NODE, document), self.draft.topology["hosts"][at]
        registration, place = given["nodeRegistration"], document / "nodeRegistration"
        if registration["name"]:
            self.draft.set(("hosts", at, "name"), registration["name"], place / "name")
        is_controller = host["role"] == fields.BOTH_ROLES
        taints = registration["taints"]
        taints = [{"value": "", **CONTROL_PLANE_TAINT}] * is_controller if taints is None else taints
        kept = [each for each in taints if not (is_alone and each["key"] == CONTROL_PLANE_TAINT["key"])]
        texts = [f"{each['key']}={each['value']}".removesuffix("=") + f":{each['effect']}" for each in kept]
        self.draft.set(("hosts", at, "taints"), texts, place / "taints")
        self._kubelet_flags(at, _flags(registration["kubeletExtraArgs"], document))
        if is_controller and not is_alone:
            host["labels"][NOT_BALANCED] = ""
        if at == self.first and SKIP_PROXY in given["skipPhases"]:
            self.draft.topology["network"]["proxyMode"] = "none"
        if at == self.first and SKIP_DNS in given["skipPhases"]:
            self.draft.topology["addons"]["dns"] = False

    def _kubelet_flags(self, at: int, flags: Flags) -> None:
        host = self.draft.topology["hosts"][at]
        text, place = flags.pop("node-labels", ("", self.file))
        pairs = (each.partition("=") for each in (text or "").split(",") if each.strip())
        labels = {key.strip(): value.strip() for key, _, value in pairs}
        if lost := [key for key in host["labels"] if key not in labels]:
            problem = (
                f"as in kind, this flag replaces the node's `labels`, so it does not get {', '.join(lost)}"
            )
            self.draft.warn(place.flaw(problem))
        self.draft.set(("hosts", at, "labels"), labels, place)
        if "node-ip" in flags and flags["node-ip"][0] == host["address"]:
            del flags["node-ip"]
        flags.pop("cgroup-driver", None)  # it only has to match the runtime's
        for name, (value, place) in flags.items():
            if name in ("node-ip", "hostname-override", "cloud-provider", "cgroup-root") and value:
                raise place.flaw("not supported, because Hardway sets up the node itself; remove it")
            here = _with_paths(value, (), self._mounts_of(at))
            self.draft.set(("hosts", at, "units", "kubelet", "flags", name), here, place)

    def _body(self, unit: str, document: Place) -> Document:
        """Return the fields of a KubeletConfiguration or KubeProxyConfiguration, without its gates."""
        node = document.root.value[document.where]
        with document.locating():
            where = (document / "featureGates").where
            given = Field("", fields.GATES, {}).read(members(node, "").get("featureGates"), where)
        self._check_gates(unit, given, document / "featureGates")
        return {key: value for key, value in node.plain().items() if key != "featureGates"}

    def kubelet(self, document: Place) -> None:
        body = self._body("kubelet", document)
        body.pop("cgroupDriver", None)  # it only has to match the runtime's
        if body.pop("cgroupRoot", "/kubelet") != "/kubelet":
            raise (document / "cgroupRoot").flaw("not supported, because each node has its own cgroup")
        self.draft.set(("kubelet",), {"seccompDefault": False, **body}, document)

    def proxy(self, document: Place) -> None:
        body, network = self._body("kubeProxy", document), self.draft.topology["network"]
        mode = body.pop("mode", "")
        if network.get("proxyMode") != "none":
            origin = (document / "mode").or_else(self.file / "networking" / "kubeProxyMode")
            self.draft.set(("network", "proxyMode"), "iptables" if mode in ("", "none") else mode, origin)
            self.draft.set(("kubeProxy",), body, document)

    def finish(self) -> None:
        """Set the gates that all components share in one field, and the others for each component."""
        shared = {
            name: value
            for name, value in self._gates["apiserver"].items()
            if all(own.get(name) == value for own in self._gates.values())
        }
        self.draft.set(("featureGates",), shared, self.file / "featureGates")
        for unit, given in self._gates.items():
            own = {name: value for name, value in given.items() if name not in shared}
            if own and unit in COMPONENTS.values():
                self.draft.set(("units", unit, "flags", "feature-gates"), effective.pairs(own), self.file)
            elif own and unit in self.draft.topology:
                self.draft.topology[unit]["featureGates"] = own
