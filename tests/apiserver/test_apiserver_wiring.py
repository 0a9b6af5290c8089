"""Each flag of the API server reaches the code that uses it. See `tests/support/wiring.py`."""

from __future__ import annotations

import functools
import operator
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from apiserver import app, options
from apiserver.admission import plugins
from apiserver.aggregation.remote import ProxyIdentity
from apiserver.allocation.services import ServiceAllocator
from apiserver.auth import statictokens, tokens
from apiserver.auth.authenticate import Authenticator
from apiserver.auth.authorize import Union
from apiserver.auth.externalsigner import ExternalSigner
from apiserver.auth.oidc import JwtIssuer
from apiserver.auth.webhookauthorizer import ACCESS_REVIEW, WebhookAuthorizer
from apiserver.auth.webhooktokens import REVIEW_SCHEMA, WebhookTokens
from apiserver.bootstrap.hooks import Bootstrap
from apiserver.bootstrap.kubernetes_service import KubernetesService
from apiserver.flowcontrol.flow import FlowControl
from apiserver.kinds import served_kinds
from apiserver.registry.registry import Registry
from apiserver.registry.webhookclient import poster
from apiserver.reloading import Reloader
from apiserver.rest import readonly
from apiserver.rest.audit import Audit
from apiserver.rest.auditbackends import Batches, LogLines, Tolerant, Truncated, Webhook
from apiserver.rest.chain import build_chain
from apiserver.rest.discovery import Discovery
from apiserver.rest.dispatch import Watches
from apiserver.rest.kubelet import NodeProxy
from apiserver.rest.tokenrequest import TokenRequests
from apiserver.storage.compactor import compact_forever
from apiserver.storage.etcd import EtcdStore
from componentbase import tlsutil
from componentbase.http.server import serve
from componentbase.logrotation import RotatingFile
from etcdlite.client import EtcdClient
from pki.selfsigned import ensure_pair
from tests.support import wiring, wiringrows
from tests.support.ports import free_port
from tests.support.wiring import (
    Place,
    Row,
    Start,
    Stub,
    called,
    passed_to,
    read_by,
    returns_at_once,
    runs_forever,
    tasks_named,
)

pytestmark = pytest.mark.medium

# No etcd runs, so the server never becomes ready. It need not wait for etcd when it stops.
STUBS = [wiringrows.NO_TRACING, Stub(Bootstrap, "leave", returns_at_once)]
CONFIG = "apiserver.config.k8s.io/v1"
ISSUER = "https://issuer.test"


def basics(place: Place) -> list[str]:
    address = ["--bind-address=127.0.0.1", f"--secure-port={free_port()}", "--advertise-address=192.0.2.1"]
    return [f"--etcd-servers=http://127.0.0.1:{free_port()}", f"--cert-dir={place.folder}", *address]


def serving_rows(place: Place) -> list[Row]:
    port = free_port()
    listener = {
        "--bind-address=127.0.0.1": "host",
        f"--secure-port={port}": "port",
        "--http2-max-streams-per-connection=101": "max_streams",
    }
    chain = {
        "--strict-transport-security-directives=preload": "hsts_directives",
        "--request-timeout=102s": "request_timeout",
        "--trace-objects=true": "trace_objects",
    }
    discovery = {
        "--external-hostname=api.test": ("server_address", f"api.test:{port}"),
    }
    return [
        *passed_to(serve, listener),
        *passed_to(served_kinds, {"--runtime-config=api/beta=true": ("versions_turned_off", [])}),
        *wiringrows.tls_rows(place),
        *passed_to(tlsutil.server_context, {"--disable-http2-serving=true": ("http2", False)}),
        *passed_to(build_chain, chain),
        *passed_to(Discovery, discovery),
        *passed_to(
            FlowControl,
            {"--max-requests-inflight=103": "reads", "--max-mutating-requests-inflight=104": "writes"},
        ),
        *passed_to(Watches, {"--min-request-timeout=105": "min_timeout"}),
        *passed_to(
            app._serve,
            {"--shutdown-delay-duration=1ms": read_by(app._serve, "values.shutdown_delay_duration")},
        ),
        *wiringrows.logging_rows(),
        *wiringrows.tracing_rows(place),
        wiringrows.feature_gates(),
        wiringrows.emulated_version(),
        tasks_named("cacher reloader audit bootstrap aggregator flow-configuration compactor listener"),
    ]


def storage_rows(place: Place) -> list[Row]:
    client = {
        f"--etcd-servers=https://127.0.0.1:{free_port()}": "endpoints",
        f"--etcd-cafile={place.pem('etcd-ca')}": "ca",
        f"--etcd-certfile={place.pem('etcd-client')}": "cert",
        f"--etcd-keyfile={place.pem('etcd-client-key')}": "key",
    }
    provider = {"aesgcm": {"keys": [{"name": "one", "secret": "A" * 43 + "="}]}}
    resources = [{"resources": ["secrets"], "providers": [provider]}]
    file = place.file(
        "encryption.yaml", {"apiVersion": CONFIG, "kind": "EncryptionConfiguration", "resources": resources}
    )
    encrypts = (lambda call: call.transformer_of("/registry/secrets/a/b") is not app.transform.PLAIN, True)
    return [
        *passed_to(EtcdClient, client),
        *passed_to(
            EtcdStore, {"--etcd-prefix=/mine": "prefix", f"--encryption-provider-config={file}": encrypts}
        ),
        *passed_to(
            Reloader.follow, {"--encryption-provider-config-automatic-reload=true": ("files", [file])}
        ),
        *passed_to(compact_forever, {"--etcd-compaction-interval=106s": "interval"}),
        *passed_to(
            Registry,
            {"--event-ttl=107s": "settings.event_ttl", "--trace-objects=true": "settings.trace_objects"},
        ),
    ]


def cluster_rows(place: Place) -> list[Row]:
    kubelets = {
        f"--kubelet-certificate-authority={place.pem('front-proxy-ca')}": "ca",
        f"--kubelet-client-certificate={place.pem('admin')}": "cert",
        f"--kubelet-client-key={place.pem('admin-key')}": "key",
    }
    proxy = {
        f"--proxy-client-cert-file={place.pem('front-proxy-client')}": "cert",
        f"--proxy-client-key-file={place.pem('front-proxy-client-key')}": "key",
    }
    service = {
        "--advertise-address=192.0.2.7": "self._address",
        "--kubernetes-service-node-port=20001": "self._node_port",
        "--endpoint-reconciler-type=none": ("self._enabled", False),
        "--service-cluster-ip-range=10.33.0.0/24": ("self._service_ip", "10.33.0.1"),
    }
    ranges = {
        "--service-cluster-ip-range=10.33.0.0/24": "cidrs",
        "--service-node-port-range=20000-20100": "ports",
    }
    return [
        *passed_to(tlsutil.client_context, kubelets),
        *passed_to(
            NodeProxy,
            {
                "--kubelet-timeout=108s": "timeout",
                "--kubelet-preferred-address-types=ExternalIP": "address_types",
            },
        ),
        *passed_to(ProxyIdentity, proxy),
        *passed_to(KubernetesService, service),
        *passed_to(ServiceAllocator, ranges),
    ]


def admission_rows(place: Place) -> list[Row]:
    pod_security = {
        "apiVersion": "pod-security.admission.config.k8s.io/v1",
        "kind": "PodSecurityConfiguration",
        "defaults": {"enforce": "baseline"},
    }
    entries = [{"name": "PodSecurity", "configuration": pod_security}]
    file = place.file(
        "admission.yaml", {"apiVersion": CONFIG, "kind": "AdmissionConfiguration", "plugins": entries}
    )
    is_configured = (lambda call: "baseline" in repr(call.context.settings["PodSecurity"]), True)
    chosen = {
        "--enable-admission-plugins=NodeRestriction": "enabled",
        "--disable-admission-plugins=LimitRanger": "disabled",
    }
    return passed_to(plugins.read_settings, chosen) + passed_to(
        plugins.build,
        {
            **chosen,
            f"--admission-control-config-file={file}": is_configured,
            "--allow-privileged=true": "context.allow_privileged",
            "--default-not-ready-toleration-seconds=109": "context.not_ready_seconds",
            "--default-unreachable-toleration-seconds=110": "context.unreachable_seconds",
        },
    )


def main_flags(place: Place) -> Start:
    return Start(
        [*serving_rows(place), *storage_rows(place), *cluster_rows(place), *admission_rows(place)],
        stubs=STUBS,
    )


def account_rows(place: Place) -> list[Row]:
    requests = {
        f"--service-account-issuer={ISSUER}": ("issuer._issuer", ISSUER),
        "--api-audiences=audience": "audiences",
        "--service-account-max-token-expiration=2h": "longest",
        "--service-account-extend-token-expiration=false": "extends",
    }
    signing, verifying = place.pem("service-account-key"), place.pem("admin")
    key = (lambda call: call.key.public_key(), tokens.load_private_key(str(signing)).public_key())
    jwks = (lambda call: call.self._key_documents()[0]["jwks_uri"], f"{ISSUER}/keys")
    return [
        *passed_to(TokenRequests, requests),
        *passed_to(
            tokens.Verifier,
            {f"--service-account-issuer={ISSUER}": "issuers", "--api-audiences=audience": "audiences"},
        ),
        *passed_to(tokens.signed_with, {f"--service-account-signing-key-file={signing}": key}),
        *passed_to(
            tokens.FixedKeys,
            {f"--service-account-key-file={verifying}": ("keys", tokens.load_public_keys(str(verifying)))},
        ),
        *passed_to(app.Server.running, {f"--service-account-jwks-uri={ISSUER}/keys": jwks}),
    ]


def oidc_rows(place: Place) -> list[Row]:
    def at(*path: str | int) -> Callable[[Any], object]:
        return lambda call: functools.reduce(operator.getitem, path, call.config)

    rule = {"claim": "team", "requiredValue": "a"}
    return passed_to(
        JwtIssuer,
        {
            f"--oidc-issuer-url=https://127.0.0.1:{free_port()}": at("issuer", "url"),
            "--oidc-client-id=client": at("issuer", "audiences", 0),
            f"--oidc-ca-file={place.pem('ca')}": (
                at("issuer", "certificateAuthority"),
                place.pem("ca").read_text(),
            ),
            "--oidc-username-claim=user": at("claimMappings", "username", "claim"),
            "--oidc-username-prefix=user:": at("claimMappings", "username", "prefix"),
            "--oidc-groups-claim=groups": at("claimMappings", "groups", "claim"),
            "--oidc-groups-prefix=group:": at("claimMappings", "groups", "prefix"),
            "--oidc-required-claim=team=a": (at("claimValidationRules"), [rule]),
            "--oidc-signing-algs=ES256": "algorithms",
        },
    )


def webhook_rows(place: Place) -> list[Row]:
    def target(flag: str, schema: object) -> dict[str, object]:
        server = f"{place.server}/{flag}"
        entry = (lambda call: call.target.server if call.schema is schema else None, server)
        return {f"--{flag}-config-file={place.kubeconfig(flag, server)}": entry}

    reviews = {
        "--authentication-token-webhook-cache-ttl=111s": "seconds",
        "--authentication-token-webhook-version=v1": "version",
        "--api-audiences=audience": "audiences",
    }
    decisions = {
        "--authorization-webhook-cache-authorized-ttl=112s": "settings.allowed_seconds",
        "--authorization-webhook-cache-unauthorized-ttl=113s": "settings.refused_seconds",
        "--authorization-webhook-version=v1": "settings.version",
    }
    targets = target("authentication-token-webhook", REVIEW_SCHEMA) | target(
        "authorization-webhook", ACCESS_REVIEW
    )
    return [
        *passed_to(poster, targets),
        *passed_to(WebhookTokens, reviews),
        *passed_to(WebhookAuthorizer, decisions),
    ]


def authorizers(call: Any) -> list[str]:
    return [type(each).__name__ for each in call.authorizers]


def access_flags(place: Place) -> Start:
    users, proxies = place.pem("ca"), place.pem("front-proxy-ca")
    file = place.file("tokens.csv", "secret,ann,1\n")
    authenticator = {
        f"--client-ca-file={users}": ("client_ca_pem", users.read_bytes()),
        f"--requestheader-client-ca-file={proxies}": ("front_proxy.ca_pem", proxies.read_bytes()),
        "--requestheader-uid-headers=x-uid": "front_proxy.uid_headers",
        **wiringrows.request_header_table("front_proxy."),
        "--anonymous-auth=false": "anonymous",
        f"--token-auth-file={file}": (lambda call: call.tokens("secret").name, "ann"),
    }
    both = (lambda call: call.client_ca, b"\n".join((users.read_bytes(), proxies.read_bytes())))
    rows = [
        *passed_to(Authenticator, authenticator),
        *passed_to(tlsutil.server_context, {f"--client-ca-file={users}": both}),
        called("--enable-bootstrap-token-auth=true", statictokens.BootstrapTokens),
        *passed_to(
            Union, {"--authorization-mode=RBAC,Webhook": (authorizers, ["RBAC", "WebhookAuthorizer"])}
        ),
        *passed_to(
            ensure_pair, {f"--cert-dir={place.folder}/certs": ("stem", place.folder / "certs/apiserver")}
        ),
    ]
    return Start([*rows, *account_rows(place), *oidc_rows(place), *webhook_rows(place)], basics(place), STUBS)


def files_and_signer(place: Place) -> Start:
    anonymous = {"enabled": True, "conditions": [{"path": "/open"}]}
    users = place.file(
        "authn.yaml", {"apiVersion": CONFIG, "kind": "AuthenticationConfiguration", "anonymous": anonymous}
    )
    modes = [{"type": "RBAC", "name": "rbac"}]
    access = place.file(
        "authz.yaml", {"apiVersion": CONFIG, "kind": "AuthorizationConfiguration", "authorizers": modes}
    )
    rows = [
        *passed_to(Authenticator, {f"--authentication-config={users}": ("anonymous_paths", ["/open"])}),
        *passed_to(Union, {f"--authorization-config={access}": (authorizers, ["RBAC"])}),
        *passed_to(
            Reloader.follow,
            {
                f"--authentication-config={users}": ("files", [users]),
                f"--authorization-config={access}": ("files", [access]),
            },
        ),
        *passed_to(app.over_socket, {f"--service-account-signing-endpoint={place.folder}/signer": "path"}),
        *passed_to(ExternalSigner.start, {"--service-account-max-token-expiration=2h": "wanted"}),
        called("--read-only=true", readonly.only_reads),
    ]
    no_signer = [Stub(ExternalSigner, "start", returns_at_once), Stub(ExternalSigner, "run", runs_forever)]
    return Start(rows, [*basics(place), f"--service-account-issuer={ISSUER}"], [*STUBS, *no_signer])


def queue_rows(plugin: str, backend: type, base: int) -> list[Row]:
    """Return the rows for the queue of one audit backend. `base` makes their values unique."""

    def limit(name: str) -> Callable[[Any], object]:
        return lambda call: getattr(call.limits, name) if isinstance(call.inner, backend) else None

    prefix = f"--audit-{plugin}"
    limits = {
        f"{prefix}-batch-buffer-size={base + 1}": limit("buffer"),
        f"{prefix}-batch-max-size={base + 2}": limit("most"),
        f"{prefix}-batch-max-wait={base + 3}s": limit("wait"),
        f"{prefix}-batch-throttle-qps={base + 4}": limit("rate"),
        f"{prefix}-batch-throttle-enable=true": (limit("rate"), base + 4),
        f"{prefix}-batch-throttle-burst={base + 5}": limit("burst"),
        f"{prefix}-truncate-max-batch-size={base + 7}": limit("most_bytes"),
        f"{prefix}-truncate-enabled=true": (limit("most_bytes"), base + 7),
        f"{prefix}-mode=batch": (limit("buffer"), base + 1),
    }
    return [
        *passed_to(Batches, limits),
        *passed_to(Truncated, {f"{prefix}-truncate-max-event-size={base + 6}": "most"}),
    ]


def first_audit_level(call: Any) -> str:
    return call.policy._rules[0].record.level


def audit_flags(place: Place) -> Start:
    file = {
        f"--audit-log-path={place.folder}/audit/audit.log": "path",
        "--audit-log-maxsize=114": "megabytes",
        "--audit-log-maxbackup=115": "backups",
        "--audit-log-maxage=116": "days",
        "--audit-log-compress=true": "compress",
    }
    server = f"{place.server}/audit"
    webhook = {
        f"--audit-webhook-config-file={place.kubeconfig('webhook', server)}": (
            lambda call: call.post.args[0].server,
            server,
        ),
        "--audit-webhook-initial-backoff=117s": "delay",
    }
    rules = [{"level": "Request"}]
    policy = place.file("policy.yaml", {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": rules})
    rows = [
        *passed_to(RotatingFile, file),
        *passed_to(LogLines, {"--audit-log-format=legacy": "media_type"}),
        *passed_to(Webhook, webhook),
        *passed_to(Audit, {f"--audit-policy-file={policy}": (first_audit_level, "Request")}),
        *passed_to(build_chain, {f"--audit-policy-file={policy}": (lambda call: type(call.audit), Audit)}),
        *queue_rows("log", LogLines, 1000),
        *queue_rows("webhook", Webhook, 2000),
    ]
    return Start(rows, basics(place), STUBS)


def audit_webhook(place: Place) -> list[str]:
    return [*basics(place), f"--audit-webhook-config-file={place.kubeconfig()}"]


def blocking_audit_webhook(place: Place) -> Start:
    mode = {"--audit-webhook-mode=blocking": (lambda call: type(call.inner), Webhook)}
    return Start(passed_to(Tolerant, mode), audit_webhook(place), STUBS)


def unthrottled_audit_webhook(place: Place) -> Start:
    throttle = {"--audit-webhook-batch-throttle-enable=false": ("limits.rate", 0)}
    return Start(passed_to(Batches, throttle), audit_webhook(place), STUBS)


STARTS = (
    main_flags,
    access_flags,
    files_and_signer,
    audit_flags,
    blocking_audit_webhook,
    unthrottled_audit_webhook,
)
WITHOUT_ROW = dict.fromkeys(
    ("audit-log-version", "audit-webhook-version"), "the parser accepts only the default"
)


@pytest.mark.parametrize("start", STARTS)
def test_flags_reach_the_code_that_uses_them(start: Callable[[Place], Start], short_path: Path) -> None:
    place = Place(short_path)
    wiring.check(app.main, options.declare_flags(), place, start(place))


def test_every_flag_has_a_row(tmp_path: Path) -> None:
    place = Place(tmp_path)
    assert not wiring.unchecked(options.declare_flags(), [start(place) for start in STARTS], WITHOUT_ROW)
