"""The flags of `python -m apiserver`, which are those of kube-apiserver, and the
checks of their combinations.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Sequence
from typing import Any
from urllib.parse import urlsplit

from apimachinery.userfiles.urls import is_url
from apiserver import addresses
from componentbase import ciphers, commonflags, dualstack, features, gates, tracingflags, wellknown
from componentbase.flags import Flags, Values
from componentbase.version import RANGE, VERSION_LINE

AUTHORIZATION_MODES = ("Node", "RBAC", "Webhook", "AlwaysAllow", "AlwaysDeny")
# Of tokens from other issuers.
SIGNING_ALGORITHMS = ("RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512")

# Defaults that flags share with the parts that use them. Times are seconds.
EVENT_TTL = 3600
TOLERATION_SECONDS = 300
REQUEST_SECONDS = 60.0
READS_IN_FLIGHT, WRITES_IN_FLIGHT = 400, 200
AUTHORIZED_TTL, UNAUTHORIZED_TTL = 300.0, 30.0
BATCH_BUFFER, BATCH_EVENTS, BATCH_BYTES = 10_000, 400, 10 << 20
BATCH_WAIT, BATCH_RATE, BATCH_BURST = 30.0, 10.0, 15
AUDIT = "audit.k8s.io/v1"
NO_TOKENS = (
    "--service-account-signing-key-file and --service-account-issuer are required flags: "
    "without them pods get no tokens"
)
# As in Kubernetes, this version is served only if it is enabled.
BETA = "admissionregistration.k8s.io/v1beta1"
CAN_BE_OFF = frozenset(  # no part of this server needs them
    {
        "api/alpha",
        "api/beta",
        BETA,
        "autoscaling/v1",
        "autoscaling/v2",
        "batch/v1",
        "events.k8s.io/v1",
    }
)
_K8S_IO = """admissionregistration apiextensions apiregistration authentication authorization certificates
    coordination discovery events flowcontrol.apiserver internal.apiserver networking node rbac.authorization
    resource scheduling storage storagemigration"""
# The first parts of the keys that kube-apiserver takes in --runtime-config.
GROUPS = {"", "api", "v1", "apps", "autoscaling", "batch", "extensions", "policy"}
GROUPS |= {f"{name}.k8s.io" for name in _K8S_IO.split()}


def declare_flags(plugin_names: str = "") -> Flags:
    out = Flags("kube-apiserver", "Serves the Kubernetes API from etcd.", version=VERSION_LINE)
    _serving(out)
    _store(out)
    _identity(out)
    _tokens(out)
    _elsewhere(out)
    out.strings(
        "authorization-mode", ["AlwaysAllow"], f"Authorizers in order: {', '.join(AUTHORIZATION_MODES)}."
    )
    out.string(
        "authorization-config", "", "AuthorizationConfiguration file, in place of --authorization-mode."
    )
    _admission(out, plugin_names)
    out.string("service-cluster-ip-range", "10.0.0.0/24", "Range for cluster IPs, or one of each family.")
    out.string("service-node-port-range", wellknown.NODE_PORTS, "Range for node ports.")
    out.integer("kubernetes-service-node-port", 0, "Node port of the Service kubernetes; 0: none.")
    out.string(
        "endpoint-reconciler-type",
        "lease",
        "How the Service kubernetes gets the addresses of the apiservers.",
        choices=("lease", "none"),
    )
    out.integer("max-requests-inflight", READS_IN_FLIGHT, "Maximum of concurrent reads.")
    out.integer("max-mutating-requests-inflight", WRITES_IN_FLIGHT, "Maximum of concurrent writes.")
    _audit(out)
    _apis(out)
    out.duration("event-ttl", EVENT_TTL, "How long events are kept.")
    commonflags.add_logging(out)
    tracingflags.add_flags(out)
    out.boolean("trace-objects", False, "Trace the writes of users, and pass traces on in annotations.")
    commonflags.add_serving(out)
    _not_implemented(out)
    return out


def _admission(out: Flags, plugin_names: str) -> None:
    out.strings("enable-admission-plugins", [], f"Further admission plugins.{plugin_names}")
    out.strings("disable-admission-plugins", [], "Default admission plugins to disable.")
    out.string("admission-control-config-file", "", "AdmissionConfiguration file.")
    out.boolean("allow-privileged", False, "Allow privileged containers.")
    how_long = "How long pods stay on such a node."
    out.integer("default-not-ready-toleration-seconds", TOLERATION_SECONDS, how_long)
    out.integer("default-unreachable-toleration-seconds", TOLERATION_SECONDS, how_long)


def _not_implemented(out: Flags) -> None:
    out.ignore(commonflags.NO_PROFILER, "debug-socket-path=")
    out.ignore(
        commonflags.GO_TUNING,
        """delete-collection-workers=1 etcd-count-metric-poll-period=1m etcd-db-metric-poll-interval=30s
        lease-reuse-duration-seconds=60 storage-initialization-timeout=1m watch-cache=true|true
        watch-cache-sizes=""",
    )
    out.ignore("the API servers find each other by leases", "apiserver-count=1")
    out.ignore("extension API servers are reached at their endpoints", "enable-aggregator-routing=true|true")
    out.ignore("objects are stored as JSON", "storage-media-type=application/json|application/json")
    out.refuse(
        """admission-control= aggregator-reject-forwarding-redirect=true authorization-policy-file=
        coordinated-leadership-lease-duration=15s coordinated-leadership-renew-deadline=10s
        coordinated-leadership-retry-period=2s cors-allowed-origins=
        egress-selector-config-file=
        emulation-forward-compatible=false enable-garbage-collector=true enable-logs-handler=false
        enable-priority-and-fairness=true
        etcd-healthcheck-timeout=2s etcd-readycheck-timeout=2s etcd-servers-overrides= goaway-chance=0.0
        kubelet-port=10250 livez-grace-period=0s
        max-connection-bytes-per-sec=0 peer-advertise-ip= peer-advertise-port=
        peer-ca-file= runtime-config-emulation-forward-compatible=false shutdown-send-retry-after=false
        shutdown-watch-termination-grace-period=0s storage-backend=|etcd3
        service-account-lookup=true"""
    )


def _audit(out: Flags) -> None:
    out.string("audit-policy-file", "", "Audit policy (default: metadata of all requests).")
    out.string("audit-log-path", "", "File of the audit log, one event a line; '-': standard output.")
    out.integer("audit-log-maxsize", 100, "Size in megabytes at which the file is rotated; 0: never.")
    out.integer("audit-log-maxbackup", 100, "Number of rotated files to keep; 0: all.")
    out.integer("audit-log-maxage", 366, "Days to keep rotated files; 0: for ever.")
    out.boolean("audit-log-compress", False, "Pack rotated files with gzip.")
    out.string("audit-log-format", "json", "Format of the audit log.", choices=("json", "legacy"))
    _audit_backend(out, "log", "blocking", most=1, wait=0.0, throttled=False)
    out.string("audit-webhook-config-file", "", "Kubeconfig of the server that gets audit events.")
    out.duration("audit-webhook-initial-backoff", "10s", "Time before a failed call is repeated.")
    _audit_backend(out, "webhook", "batch", most=BATCH_EVENTS, wait=BATCH_WAIT, throttled=True)


def _audit_backend(out: Flags, name: str, mode: str, *, most: int, wait: float, throttled: bool) -> None:
    """The flags that both backends of the audit have."""
    start = f"audit-{name}"
    out.string(
        f"{start}-mode",
        mode,
        "Events go through a queue (batch), or requests wait for them (blocking), and are refused if their "
        "first event cannot be recorded (blocking-strict).",
        choices=("batch", "blocking", "blocking-strict"),
    )
    out.integer(f"{start}-batch-buffer-size", BATCH_BUFFER, "Events in the queue; further ones are dropped.")
    out.integer(f"{start}-batch-max-size", most, "Events in a batch.")
    out.duration(f"{start}-batch-max-wait", wait, "Time after which a batch is sent that is not full.")
    out.boolean(f"{start}-batch-throttle-enable", throttled, "Limit the number of batches per second.")
    out.number(
        f"{start}-batch-throttle-qps", BATCH_RATE if throttled else 0.0, "Batches per second on average."
    )
    out.integer(
        f"{start}-batch-throttle-burst",
        BATCH_BURST if throttled else 0,
        "Batches at once after an idle time.",
    )
    out.boolean(f"{start}-truncate-enabled", False, "Remove the objects from events that are too large.")
    out.integer(f"{start}-truncate-max-event-size", 100 << 10, "Largest event in bytes.")
    out.integer(f"{start}-truncate-max-batch-size", BATCH_BYTES, "Largest batch in bytes.")
    out.string(f"{start}-version", AUDIT, "Version of the events.", choices=(AUDIT,))


def _audit_flaws(values: Values) -> Iterator[str]:
    """Faults in the flags of each backend that is used."""
    for name, used in (("log", values.audit_log_path), ("webhook", values.audit_webhook_config_file)):
        if not used:
            continue
        start, positive = f"audit-{name}", ["truncate-max-event-size"]
        if getattr(values, f"audit_{name}_mode") == "batch":
            positive += ["batch-buffer-size", "batch-max-size"]
            if getattr(values, f"audit_{name}_batch_throttle_enable"):
                positive += ["batch-throttle-qps", "batch-throttle-burst"]
        if name == "log":
            whole = ("audit-log-maxsize", "audit-log-maxbackup", "audit-log-maxage")
            yield from (f"--{each} must not be negative" for each in whole if _value(values, each) < 0)
        yield from (
            f"--{start}-{each} must be a positive number"
            for each in positive
            if _value(values, f"{start}-{each}") <= 0
        )
        if _value(values, f"{start}-truncate-max-batch-size") < _value(
            values, f"{start}-truncate-max-event-size"
        ):
            yield f"--{start}-truncate-max-batch-size must not be less than --{start}-truncate-max-event-size"


def _value(values: Values, flag: str) -> Any:
    return getattr(values, flag.replace("-", "_"))


def _apis(out: Flags) -> None:
    out.strings("runtime-config", [], "APIs to turn on or off, as group/version=true or api/all=true.")
    out.strings("feature-gates", [], "Features to turn on or off, as Name=true.")
    out.strings("emulated-version", [], f"The version whose APIs and default gates are served: {RANGE}.")
    out.duration(
        "request-timeout", REQUEST_SECONDS, "Time limit for requests, except watches and other streams."
    )
    out.integer(
        "min-request-timeout",
        1800,
        "A watch without a timeout ends after one to two times as many seconds; 0: never.",
    )


def _serving(out: Flags) -> None:
    out.string(
        "advertise-address",
        "",
        "Where other hosts reach this server (default: --bind-address, or the default route's).",
    )
    out.string("external-hostname", "", "The host in URLs of this server (default: --advertise-address).")
    out.string("bind-address", "0.0.0.0", "Address to listen on.")
    out.port("secure-port", wellknown.API_PORT, "Port to listen on.")
    out.boolean("disable-http2-serving", False, "Serve only HTTP/1.1.")
    out.integer("http2-max-streams-per-connection", 0, "Maximum of requests on one connection; 0 means 1000.")
    out.string(
        "cert-dir",
        "/var/run/kubernetes",
        "Folder of apiserver.crt and apiserver.key, used without --tls-cert-file and made if absent.",
    )
    out.string("tls-cert-file", "", "Serving certificate.")
    out.string("tls-private-key-file", "", "Its private key.")
    ciphers.add_flags(out)
    out.strings(
        "strict-transport-security-directives",
        [],
        "Directives of that header in all responses: max-age=SECONDS, includeSubDomains, preload.",
    )
    out.string("kubelet-certificate-authority", "", "CA of the kubelets' serving certificates.")
    out.string("kubelet-client-certificate", "", "Client certificate for kubelets.")
    out.string("kubelet-client-key", "", "Its private key.")
    out.duration(
        "kubelet-timeout", 0.0, "Time to connect to a kubelet; 0: 10 s, and 30 s for exec and the like."
    )
    out.strings(
        "kubelet-preferred-address-types",
        ["Hostname", "InternalDNS", "InternalIP", "ExternalDNS", "ExternalIP"],
        "Types of node addresses to use for kubelets, in order. The default skips unknown names.",
    )
    out.duration(
        "shutdown-delay-duration",
        0.0,
        "At a shutdown, time to serve requests after /readyz has begun to fail.",
    )


def _store(out: Flags) -> None:
    out.strings("etcd-servers", [], "URLs of the etcd members.")
    out.string("etcd-cafile", "", "CA of the members' certificates.")
    out.string("etcd-certfile", "", "Client certificate for etcd.")
    out.string("etcd-keyfile", "", "Its private key.")
    out.string(
        "etcd-prefix", "/registry", "Prefix of all keys. Clusters that share an etcd need different ones."
    )
    out.string("encryption-provider-config", "", "EncryptionConfiguration file.")
    out.boolean("encryption-provider-config-automatic-reload", False, "Apply changes of that file.")
    out.boolean("read-only", False, "Hardway only: write nothing, and call no webhook, node or other server.")
    out.duration("etcd-compaction-interval", "5m", "Time between compactions of etcd's history; 0: never.")


def _identity(out: Flags) -> None:
    out.string("client-ca-file", "", "CA of client certificates.")
    out.string("requestheader-client-ca-file", "", "CA of front proxies, which name the user in headers.")
    out.strings("requestheader-allowed-names", [], "Common names of front proxies; empty: all.")
    out.strings("requestheader-uid-headers", [], "Headers that name the user's uid.")
    out.strings("requestheader-username-headers", ["X-Remote-User"], "Headers that name the user.")
    out.strings("requestheader-group-headers", ["X-Remote-Group"], "Headers that name groups.")
    out.strings(
        "requestheader-extra-headers-prefix",
        ["X-Remote-Extra-"],
        "Prefixes of headers with further user attributes.",
    )
    out.string("proxy-client-cert-file", "", "Client certificate for extension API servers (front proxy).")
    out.string("proxy-client-key-file", "", "Its private key.")


def _tokens(out: Flags) -> None:
    """The flags for tokens, and for requests without credentials."""
    out.strings("service-account-issuer", [], "Issuers of tokens. The first one signs, all are accepted.")
    out.strings("service-account-key-file", [], "Public keys that verify tokens.")
    out.string("service-account-signing-key-file", "", "Private key that signs tokens.")
    out.string(
        "service-account-signing-endpoint",
        "",
        "Unix socket of a process that signs tokens and knows their keys, in place of key files.",
    )
    out.strings("api-audiences", [], "Audiences of accepted tokens (default: the issuers).")
    out.duration("service-account-max-token-expiration", 0.0, "Maximum lifetime of a token; 0: no limit.")
    out.boolean(
        "service-account-extend-token-expiration",
        True,
        "Issue pod tokens for a year, for programs that read them only once.",
    )
    out.string("service-account-jwks-uri", "", "URL of the public keys (default: at --external-hostname).")
    out.boolean("enable-bootstrap-token-auth", False, "Accept bootstrap tokens, with which new nodes join.")
    out.string("token-auth-file", "", 'File of bearer tokens, with lines token,user,uid,"group1,group2".')
    out.string("authentication-config", "", "AuthenticationConfiguration file, for tokens of other issuers.")
    out.boolean("anonymous-auth", True, "Accept requests without credentials, as user system:anonymous.")


def _elsewhere(out: Flags) -> None:
    """The flags for other servers that know users or permissions.

    --authentication-config and --authorization-config do the same with more settings.
    """
    out.string("oidc-issuer-url", "", "OpenID Connect: https URL of the issuer of tokens.")
    out.string("oidc-client-id", "", "The audience that its tokens must have.")
    out.string("oidc-ca-file", "", "CA of the issuer (default: the system's).")
    out.string("oidc-username-claim", "sub", "The claim with the user's name.")
    out.string("oidc-username-prefix", "", 'Prefix of user names (default: the URL and "#"); "-" for none.')
    out.string("oidc-groups-claim", "", "The claim with the user's groups.")
    out.string("oidc-groups-prefix", "", "Prefix of groups.")
    out.strings("oidc-required-claim", [], "Claims that a token must have, as name=value.")
    out.strings("oidc-signing-algs", ["RS256"], "Accepted signature algorithms.")
    versions = ("v1", "v1beta1")
    out.string("authentication-token-webhook-config-file", "", "Kubeconfig of a server that checks tokens.")
    out.duration("authentication-token-webhook-cache-ttl", "2m", "How long its responses are kept.")
    out.string("authentication-token-webhook-version", "v1beta1", "Version of TokenReview.", choices=versions)
    out.string("authorization-webhook-config-file", "", "Kubeconfig of the server for the mode Webhook.")
    out.duration(
        "authorization-webhook-cache-authorized-ttl", AUTHORIZED_TTL, "How long its permissions are kept."
    )
    out.duration(
        "authorization-webhook-cache-unauthorized-ttl", UNAUTHORIZED_TTL, "How long its refusals are kept."
    )
    out.string("authorization-webhook-version", "v1beta1", "Version of its reviews.", choices=versions)


def _elsewhere_flaws(values: Values) -> Iterator[str]:
    if bool(values.oidc_issuer_url) != bool(values.oidc_client_id):
        yield "--oidc-issuer-url and --oidc-client-id go together"
    if values.oidc_issuer_url and not values.oidc_issuer_url.startswith("https://"):
        yield "--oidc-issuer-url must be an https URL"
    if values.oidc_issuer_url and values.authentication_config:
        yield "--authentication-config and --oidc-issuer-url cannot be given both"
    yield from (
        f"--oidc-required-claim: {each!r} is not name=value"
        for each in values.oidc_required_claim
        if "=" not in each
    )
    yield from (
        f"--oidc-signing-algs: {name} is not supported"
        for name in values.oidc_signing_algs
        if name not in SIGNING_ALGORITHMS
    )
    if ("Webhook" in values.authorization_mode) != bool(values.authorization_webhook_config_file):
        yield "--authorization-mode=Webhook and --authorization-webhook-config-file go together"


def _account_flaws(values: Values) -> Iterator[str]:
    """Faults in the flags for the tokens of service accounts."""
    endpoint, signing = values.service_account_signing_endpoint, values.service_account_signing_key_file
    for name, used in (("signing-key-file", signing), ("signing-endpoint", endpoint)):
        if used and not values.service_account_issuer:
            yield f"--service-account-issuer must be specified with --service-account-{name}"
    for name, files in (("signing-key-file", signing), ("key-file", values.service_account_key_file)):
        if files and endpoint:
            yield f"--service-account-signing-endpoint and --service-account-{name} are mutually exclusive"


def check(values: Values) -> list[str]:
    """The faults in the combination of flags. Each text names its flag."""
    wrong = [
        f"--{name} must be specified"
        for name in ("etcd-servers",)
        if not getattr(values, name.replace("-", "_"))
    ]
    wrong += [
        f'--authorization-mode "{mode}" is not a valid mode'
        for mode in values.authorization_mode
        if mode not in AUTHORIZATION_MODES
    ]
    if values.authorization_config and values.changed("authorization-mode"):
        wrong.append("--authorization-config and --authorization-mode cannot be given both")
    if values.kubelet_timeout < 0:
        wrong.append("--kubelet-timeout must not be negative")
    if values.trace_objects and not values.tracing_config_file:
        wrong.append("--trace-objects needs --tracing-config-file")
    wrong += [*_range_flaws(values), *_elsewhere_flaws(values)]
    wrong += [*_store_flaws(values), *_account_flaws(values)]
    for cert, key in (
        ("tls-cert-file", "tls-private-key-file"),
        ("kubelet-client-certificate", "kubelet-client-key"),
        ("proxy-client-cert-file", "proxy-client-key-file"),
    ):
        if bool(getattr(values, cert.replace("-", "_"))) != bool(getattr(values, key.replace("-", "_"))):
            wrong.append(f"--{cert} and --{key} go together")
    wrong += [*_audit_flaws(values), *_directive_flaws(values.strict_transport_security_directives)]
    return [*wrong, *gate_flaws(values), *_api_flaws(values.runtime_config)]


def complete(values: Values) -> list[str]:
    """Fill in the defaults that depend on the machine or on other flags. Returns lines for the log."""
    address = addresses.choose_advertise_address(values.advertise_address, values.bind_address)
    values.override("advertise-address", address)
    notes = warnings(values)
    allows_all = "AlwaysAllow" in values.authorization_mode and not values.authorization_config
    if allows_all and values.anonymous_auth:  # or a server without flags would be open to everyone
        values.override("anonymous-auth", False)
        notes.append(
            "AnonymousAuth is not allowed with the AlwaysAllow authorizer. Resetting AnonymousAuth to false"
        )
    return notes


def warnings(values: Values) -> list[str]:
    """Lines for the log about settings that are accepted, but may not do what was meant."""
    found = gates.notes(gates.parse(values.feature_gates))
    for name, is_on in _api_states(values.runtime_config).items():
        if is_on and name != BETA and re.search(r"/v\d+(alpha|beta)", name):
            found.append(f"--runtime-config: {name} is not implemented, and is not served")
    if not values.advertise_address:
        found.append(
            "Unable to find suitable network address: there is no default route. "
            "Without --advertise-address the Service kubernetes has no endpoint"
        )
    if not (values.service_account_signing_key_file or values.service_account_signing_endpoint):
        found.append(NO_TOKENS)
    return found


def _store_flaws(values: Values) -> Iterator[str]:
    """Faults in the flags for etcd and encryption."""
    if values.encryption_provider_config_automatic_reload and not values.encryption_provider_config:
        yield "--encryption-provider-config-automatic-reload must be set with --encryption-provider-config"
    for server in values.etcd_servers:
        url = server if "://" in server else f"http://{server}"
        if not is_url(url) or not urlsplit(url).port:
            yield f"--etcd-servers: {server!r} is not http(s)://host:port"
        elif urlsplit(url).scheme == "https" and not values.etcd_cafile:
            yield f"--etcd-servers: {server} needs --etcd-cafile"


def _directive_flaws(directives: Sequence[str]) -> Iterator[str]:
    for directive in directives:
        if not re.fullmatch("max-age=[0-9]+|includeSubDomains|preload", directive):
            known = "max-age=SECONDS, includeSubDomains or preload"
            yield f"--strict-transport-security-directives: {directive!r} is not {known}"


def gate_flaws(values: Values) -> Iterator[str]:
    given = gates.parse(values.feature_gates)
    for name, state in given.items():
        if not gates.accepts(name, state, in_apiserver=True):
            yield f"--feature-gates: {gates.refusal(name, state)}"
    if values.requestheader_uid_headers and given.get("RemoteRequestHeaderUID") is False:
        yield '--requestheader-uid-headers requires the "RemoteRequestHeaderUID" feature to be enabled'
    try:
        features.parse_emulated_version(values.emulated_version)
    except ValueError as error:
        yield f"--emulated-version: {error}"


def _api_flaws(given: Sequence[str]) -> Iterator[str]:
    for each in given:
        name, _, state = each.partition("=")
        if name != "v1" and "/" not in name:
            yield f"--runtime-config: runtime-config invalid key {name}"
        elif (group := name.partition("/")[0]) not in GROUPS:
            yield f"--runtime-config: unknown api groups {group}"
        elif state not in ("", "true", "false"):
            yield f"--runtime-config: {name} must be true or false, not {state}"
        elif state == "false" and name not in CAN_BE_OFF:
            yield f"--runtime-config: {name} cannot be turned off"


def turned_off(given: Sequence[str]) -> frozenset[str]:
    """The group versions that are not served, by `--runtime-config`.
    The last entry for a name counts. Entries for a group version take precedence over `api/beta`, and
    `api/beta` over `api/all`.
    """
    states = _api_states(given)
    beta = states.get("api/beta", states.get("api/all", False))
    return frozenset(name for name, on in {BETA: beta, **states}.items() if not on)


def _api_states(given: Sequence[str]) -> dict[str, bool]:
    return {name: state != "false" for name, _, state in (each.partition("=") for each in given)}


def _range_flaws(values: Values) -> list[str]:
    wrong = []
    try:
        ipaddress.ip_address(values.advertise_address or "0.0.0.0")
    except ValueError:
        wrong.append(f'--advertise-address: failed to parse IP: "{values.advertise_address}"')
    try:
        service_ranges(values.service_cluster_ip_range)
    except ValueError as error:
        wrong.append(str(error))
    try:
        ports = node_ports(values.service_node_port_range)
        if values.kubernetes_service_node_port and values.kubernetes_service_node_port not in ports:
            wrong.append(
                "--kubernetes-service-node-port: kubernetes service node port range "
                f"{values.service_node_port_range} doesn't contain {values.kubernetes_service_node_port}"
            )
    except ValueError as error:
        wrong.append(f"--service-node-port-range: {error}")
    return wrong


def service_ranges(text: str) -> tuple[dualstack.Network, ...]:
    """The ranges of `--service-cluster-ip-range`. The first is the default family's. Raises ValueError."""
    return dualstack.parse_ranges(text, "--service-cluster-ip-range")


def node_ports(text: str) -> range:
    """The range in a text such as `30000-32767` (with both ends) or `30000+2767`."""
    for separator, total in (("-", False), ("+", True)):
        first, found, last = text.partition(separator)
        if found:
            start, end = int(first), int(first) + int(last) if total else int(last)
            if not 0 < start <= end < 65536:
                raise ValueError(f"{text!r} is not a range of ports")
            return range(start, end + 1)
    raise ValueError(f"{text!r} is not a range of ports")


def parse(argv: Sequence[str]) -> Any:
    return declare_flags().parse(argv)
