"""The rows for flags that several daemons share. `tests/support/wiring.py` explains them."""

from __future__ import annotations

import logging

from componentbase import ciphers, features, listening, log, tlsutil, tracing
from kubeclient import transport
from kubeclient.delegated import Delegated, Guarded
from kubeclient.leaderelection import LeaderElector
from kubeclient.rest import RestClient
from tests.support.ports import free_port
from tests.support.wiring import Place, Row, Stub, passed_to, running, state

SUITE = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"
ONLY_LEASES = {"leader-elect-resource-lock": "the parser accepts only the default"}
NO_TRACING = Stub(tracing, "setup")  # it would start a thread that exports spans


def verbosity() -> Row:
    return state("--v=2", lambda: logging.getLogger().level, log.level_of(2))


def formatters() -> list[type]:
    return [type(handler.formatter) for handler in logging.getLogger().handlers]


def logging_rows() -> list[Row]:
    return [verbosity(), state("--logging-format=json", formatters, [log.JsonFormatter])]


def feature_gates() -> Row:
    return state("--feature-gates=EnvFiles=false", lambda: features.enabled("EnvFiles"), False)


def emulated_version() -> Row:
    return state("--emulated-version=1.35", features.emulated_minor, 35)


def tracing_rows(place: Place) -> list[Row]:
    """The start needs the stub `NO_TRACING`."""
    kind = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "TracingConfiguration"}
    file = place.file("tracing.yaml", {**kind, "samplingRatePerMillion": 7})
    return passed_to(
        tracing.setup, {f"--tracing-config-file={file}": ("config.sampling_rate_per_million", 7)}
    )


def election_rows() -> list[Row]:
    return running(
        LeaderElector,
        {
            "--leader-elect-lease-duration=47s": "self._duration",
            "--leader-elect-renew-deadline=43s": "self._renew_deadline",
            "--leader-elect-retry-period=3s": "self._retry_period",
            "--leader-elect-resource-name=my-lease": "self._name",
            "--leader-elect-resource-namespace=my-namespace": "self._namespace",
        },
    )


def rate_rows() -> list[Row]:
    return passed_to(RestClient, {"--kube-api-qps=501": "qps", "--kube-api-burst=502": "burst"})


def tls_rows(place: Place) -> list[Row]:
    pair = {
        f"--tls-cert-file={place.pem('apiserver')}": "cert",
        f"--tls-private-key-file={place.pem('apiserver-key')}": "key",
    }
    protocol = {"--tls-min-version=VersionTLS13": "min_version", f"--tls-cipher-suites={SUITE}": "suites"}
    return [*passed_to(tlsutil.server_context, pair), *passed_to(ciphers.restrict, protocol)]


def secure_port_rows(place: Place) -> list[Row]:
    address = {"--bind-address=127.0.0.1": "host", f"--secure-port={free_port()}": "port"}
    return [*passed_to(listening.listen, address), *tls_rows(place)]


def request_header_table(prefix: str = "") -> dict[str, object]:
    """Return the entries for the fields of a `FrontProxy`, which is found at `prefix`."""
    return {
        "--requestheader-allowed-names=proxy": f"{prefix}allowed_names",
        "--requestheader-username-headers=x-user": f"{prefix}username_headers",
        "--requestheader-group-headers=x-group": f"{prefix}group_headers",
        "--requestheader-extra-headers-prefix=x-extra-": f"{prefix}extra_prefixes",
    }


def delegation_rows(place: Place) -> list[Row]:
    """The start must have `needs_request`, because the CAs are applied for each request."""
    tokens, access = f"{place.server}/tokens", f"{place.server}/access"
    users, proxies = place.pem("etcd-ca"), place.pem("front-proxy-ca")
    reviews = {
        f"--authentication-kubeconfig={place.kubeconfig('tokens', tokens)}": (
            "client._target.server",
            tokens,
        ),
        f"--authorization-kubeconfig={place.kubeconfig('access', access)}": (
            "authorizer._target.server",
            access,
        ),
    }
    trusted = {
        f"--client-ca-file={users}": ("client_ca", users.read_bytes()),
        f"--requestheader-client-ca-file={proxies}": ("front_proxy.ca_pem", proxies.read_bytes()),
    }
    return [
        *passed_to(Delegated, reviews),
        *passed_to(Delegated.trust, trusted | request_header_table("front_proxy.")),
        *passed_to(Guarded, {"--authorization-always-allow-paths=/open": "open_paths"}),
    ]


def manager_rows(place: Place) -> list[Row]:
    """Return the rows that the scheduler and both controller managers share."""
    kubeconfig = place.kubeconfig("overridden", f"{place.server}/overridden")
    return [
        *passed_to(transport.load, {f"--kubeconfig={kubeconfig}": "path"}),
        *passed_to(RestClient.get, {f"--master={place.server}": "self._target.server"}),
        *rate_rows(),
        *election_rows(),
        *secure_port_rows(place),
        *delegation_rows(place),
        *logging_rows(),
        feature_gates(),
        emulated_version(),
    ]
