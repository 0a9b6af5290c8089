"""The flags that several Kubernetes daemons share. `componentbase.flags` describes the tables."""

from __future__ import annotations

import sys

from apimachinery.userfiles.urls import is_url
from componentbase import features, gates, log
from componentbase.flags import Flags
from componentbase.version import RANGE

GO_TUNING = "it tunes the Go program"
NO_PROFILER = "this program has no Go profiler"
SENDS_JSON = "requests are sent as JSON"


def add_logging(flags: Flags) -> None:
    flags.integer("v", 0, "Log verbosity.", short="v")
    flags.string("logging-format", "text", "text or json.", choices=log.FORMATS)
    flags.ignore(
        "each line of the log is written at once, to stderr",
        """log-flush-frequency=5s log-json-info-buffer-size= log-json-split-stream=false
        log-text-info-buffer-size= log-text-split-stream=false""",
    )
    flags.ignore("it names Go files; use -v", "vmodule=")


def add_serving(flags: Flags) -> None:
    """The flags of the API server, the controller manager and the scheduler that do not work here."""
    flags.ignore(NO_PROFILER, "profiling=true|false contention-profiling=false|false")
    flags.ignore("no metric is hidden", "show-hidden-metrics-for-version=")
    flags.refuse(
        """allow-metric-labels= allow-metric-labels-manifest= disabled-metrics= min-compatibility-version=
        permit-address-sharing=false permit-port-sharing=false tls-sni-cert-key="""
    )


def add_delegating(flags: Flags, *, tolerates_lookup_failure: bool) -> None:
    """The flags that the controller manager and the scheduler share. Most do not work here."""
    add_serving(flags)
    add_feature_gates(flags)
    add_master(flags)
    flags.strings(
        "emulated-version",
        [],
        f"The version whose default gates hold: {RANGE}.",
        check=features.parse_emulated_version,
    )
    flags.ignore(SENDS_JSON, "kube-api-content-type=application/vnd.kubernetes.protobuf|application/json")
    flags.ignore(
        "the secure port serves only HTTP/1.1",
        "disable-http2-serving=false|true http2-max-streams-per-connection=0",
    )
    flags.ignore("the self-signed certificate is kept in memory", "cert-dir=")
    flags.ignore(
        "the client CAs come from flags, and are not looked up in the cluster",
        f"""authentication-skip-lookup=false|true
        authentication-tolerate-lookup-failure={str(tolerates_lookup_failure).lower()}""",
    )
    flags.refuse(
        """authentication-token-webhook-cache-ttl=10s
        authorization-webhook-cache-authorized-ttl=10s authorization-webhook-cache-unauthorized-ttl=10s
        requestheader-uid-headers="""
    )


def add_master(flags: Flags) -> None:
    flags.string("master", "", "URL of the API server, in place of the kubeconfig's.", check=_check_server)


def _check_server(text: str) -> None:
    if text and not is_url(text if "://" in text else f"http://{text}"):
        raise ValueError("must be a URL, such as https://127.0.0.1:6443, or a host:port pair")


def add_feature_gates(flags: Flags) -> None:
    flags.strings("feature-gates", [], "Name=true or false; docs/api.md lists them.", check=_check_gates)


def _check_gates(items: list[str]) -> None:
    for name, state in gates.parse(items).items():
        if not gates.accepts(name, state):
            raise ValueError(gates.refusal(name, state))
        for note in gates.notes({name: state}):
            print(note, file=sys.stderr)
