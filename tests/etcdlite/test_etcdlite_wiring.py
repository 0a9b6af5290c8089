"""Each flag of etcdlite reaches the code that uses it. See `tests/support/wiring.py`."""

from __future__ import annotations

import faulthandler
import logging
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

from componentbase import log, tracing
from componentbase.logrotation import RotatingFile
from etcdlite import app
from etcdlite.consensus import bootstrap
from etcdlite.consensus.node import Consensus
from etcdlite.server import compactor, ports
from etcdlite.server.cluster import Cluster
from etcdlite.server.http import ClientHandler
from etcdlite.server.kv import KV
from etcdlite.server.server import EtcdServer
from etcdlite.server.watch import WatchService
from etcdlite.tlsflags import SelfSigned, TLSInfo
from tests.support import wiring, wiringrows
from tests.support.ports import free_port
from tests.support.wiring import (
    Place,
    Row,
    Start,
    Stub,
    called,
    logged,
    passed_to,
    read_by,
    running,
    runs_forever,
    state,
)

pytestmark = pytest.mark.medium

STUBS = [wiringrows.NO_TRACING, Stub(faulthandler, "enable")]
SETTINGS = "self.member.settings"
SERVER = {
    "--max-request-bytes=100001": "self.requests._max_request_bytes",
    "--quota-backend-bytes=100000002": "self.state_machine.quota_bytes",
    "--auth-token-ttl=103": "self.state_machine.auth.tokens.idle_seconds",
    "--auto-compaction-mode=revision": (lambda call: type(call.self._compaction), compactor.Revisions),
    "--auto-compaction-retention=104": ("self._compaction._retention", 104),
    "--max-txn-ops=105": read_by(KV.txn, f"{SETTINGS}.max_txn_ops"),
    "--max-learners=2": read_by(Cluster._may_add, f"{SETTINGS}.max_learners"),
    "--strict-reconfig-check=false": read_by(Cluster._may_remove, f"{SETTINGS}.strict_reconfig_check"),
    "--host-whitelist=etcd.test": read_by(ClientHandler.__call__, f"{SETTINGS}.host_whitelist"),
    "--enable-v2=true": read_by(EtcdServer._serve_clients, f"{SETTINGS}.enable_v2"),
    "--enable-grpc-gateway=false": read_by(EtcdServer._serve_clients, f"{SETTINGS}.enable_grpc_gateway"),
    "--follower-rest=false": read_by(EtcdServer._review, f"{SETTINGS}.follower_rest"),
    "--heartbeat-interval=110": (f"{SETTINGS}.heartbeat_interval", 0.11),
    "--election-timeout=1200": (f"{SETTINGS}.election_timeout", 1.2),
    "--initial-cluster-token=mine": read_by(Cluster.add, f"{SETTINGS}.cluster_token"),
}
CONSENSUS = {
    "--name=one": "config.name",
    "--initial-cluster-token=mine": "config.initial_cluster_token",
    "--heartbeat-interval=110": ("config.heartbeat_interval", 0.11),
    "--election-timeout=1200": ("config.election_timeout", 1.2),
    "--snapshot-count=106": "config.snapshot_count",
    "--max-request-bytes=100001": "config.max_request_bytes",
    "--pre-vote=false": "config.pre_vote",
    "--lease-reads=false": "config.lease_reads",
    "--advertise-client-urls=http://etcd.test:1": "config.advertise_client_urls",
}
CONNECTIONS = {
    "--max-concurrent-streams=107": "config.max_streams",
    "--grpc-keepalive-interval=108s": "config.keepalive.interval",
    "--grpc-keepalive-timeout=109s": "config.keepalive.timeout",
    "--grpc-keepalive-min-time=110s": "config.keepalive.min_time",
}


def url(scheme: str = "http") -> str:
    return f"{scheme}://127.0.0.1:{free_port()}"


def basics(place: Place, scheme: str = "http") -> list[str]:
    peer = url(scheme)
    urls = [f"--listen-client-urls={url(scheme)}", f"--listen-peer-urls={peer}"]
    return [f"--data-dir={place.folder}/data", *urls, f"--initial-advertise-peer-urls={peer}"]


def renamed_rows(prefix: str) -> list[Row]:
    """Return the rows of the flags that etcd 3.5 spells with the prefix `experimental-`."""
    server = {
        f"--{prefix}initial-corrupt-check=true": read_by(
            EtcdServer._serve_clients, f"{SETTINGS}.initial_corrupt_check"
        ),
        f"--{prefix}corrupt-check-time=111s": read_by(
            EtcdServer._start_tasks, f"{SETTINGS}.corrupt_check_time"
        ),
        f"--{prefix}watch-progress-notify-interval=112s": read_by(
            WatchService._progress, f"{SETTINGS}.progress_notify_interval"
        ),
    }
    traces = {
        f"--{prefix}distributed-tracing-address=127.0.0.1:1": "config.endpoint",
        f"--{prefix}distributed-tracing-sampling-rate=113": "config.sampling_rate_per_million",
        f"--{prefix}distributed-tracing-service-name=service": "service",
        f"--{prefix}distributed-tracing-instance-id=instance": "instance",
    }
    return [
        *running(EtcdServer, server),
        *passed_to(Consensus, {f"--{prefix}snapshot-catchup-entries=114": "config.catch_up_entries"}),
        called(f"--{prefix}enable-distributed-tracing=true", tracing.setup),
        *passed_to(tracing.setup, traces),
    ]


def log_rows(place: Place) -> list[Row]:
    file = {
        f"--log-outputs={place.folder}/etcd.log": ("path", place.folder / "etcd.log"),
        '--log-rotation-config-json={"maxsize": 3}': ("megabytes", 3),
    }
    return [
        called("--enable-log-rotation=true", RotatingFile),
        *passed_to(RotatingFile, file),
        state("--log-format=json", wiringrows.formatters, [log.EtcdFormatter]),
        state("--log-level=warn", lambda: logging.getLogger().level, logging.WARNING),
    ]


def without_tls(place: Place) -> Start:
    peer = url()
    member = {
        f"--data-dir={place.folder}/data": "config.data_dir",
        f"--wal-dir={place.folder}/wal": "config.wal_dir",
        f"--initial-advertise-peer-urls={peer}": ("config.initial_cluster", {"one": [peer]}),
    }
    listeners = {
        f"--listen-client-urls={url()}": "config.client_urls",
        f"--listen-client-http-urls={url()}": "config.client_http_urls",
        f"--listen-metrics-urls={url()}": "config.metrics_urls",
        f"--listen-peer-urls={url()}": "config.peer_urls",
    }
    rows = [
        *running(EtcdServer, SERVER),
        *passed_to(Consensus, CONSENSUS | member),
        *passed_to(ports.bound, CONNECTIONS | listeners),
        called(f"--initial-advertise-peer-urls={peer}", app.check_own_urls),
        *renamed_rows(""),
        *log_rows(place),
    ]
    return Start(rows, stubs=STUBS)


def with_certificates(place: Place) -> Start:
    revoked = place.file("empty.crl", revocation_list(place))
    clients = {
        f"--cert-file={place.pem('apiserver')}": "config.tls.cert",
        f"--key-file={place.pem('apiserver-key')}": "config.tls.key",
        f"--trusted-ca-file={place.pem('ca')}": "config.tls.ca",
        "--client-cert-auth=true": "config.tls.names_users",
        f"--client-crl-file={revoked}": "config.tls.crl",
        "--client-cert-allowed-hostname=client.test": "config.tls.allowed_hostnames",
        f"--cipher-suites={wiringrows.SUITE}": "config.tls.cipher_suites",
        "--tls-max-version=TLS1.2": "config.tls.max_version",
    }
    pair = ("self.client_pair", [place.pem("etcd-client"), place.pem("etcd-client-key")])
    peers = {
        f"--peer-client-cert-file={place.pem('etcd-client')}": pair,
        f"--peer-client-key-file={place.pem('etcd-client-key')}": pair,
        f"--peer-crl-file={revoked}": "self.crl",
        "--peer-cert-allowed-cn=peer": "self.allowed_common_names",
    }
    rows = [
        *passed_to(ports.bound, clients),
        *passed_to(TLSInfo.client_context, peers),
        *passed_to(TLSInfo.server_context, peer_files(place)),
        *renamed_rows("experimental-"),
        state("--debug=true", lambda: logging.getLogger().level, logging.DEBUG),
    ]
    return Start(rows, basics(place, "https"), STUBS)


def revocation_list(place: Place) -> str:
    key = load_pem_private_key(place.pem("ca-key").read_bytes(), None)
    issuer, now = x509.load_pem_x509_certificate(place.pem("ca").read_bytes()), datetime.now(UTC)
    draft = x509.CertificateRevocationListBuilder(issuer.subject, now, now + timedelta(days=1))
    return draft.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM).decode()


def peer_files(place: Place) -> dict[str, str]:
    return {
        f"--peer-cert-file={place.pem('controller-0/etcd-peer')}": "self.cert",
        f"--peer-key-file={place.pem('controller-0/etcd-peer-key')}": "self.key",
        f"--peer-trusted-ca-file={place.pem('etcd-ca')}": "self.ca",
    }


def self_signed(place: Place) -> Start:
    clients = {
        "--auto-tls=true": "config.tls.is_self_signed",
        "--tls-min-version=TLS1.3": "config.tls.min_version",
    }
    gate = {"--feature-gates=InitialCorruptCheck=true": (f"{SETTINGS}.initial_corrupt_check", True)}
    rows = [
        *passed_to(ports.bound, clients),
        *passed_to(TLSInfo.client_context, {"--peer-auto-tls=true": "self.is_self_signed"}),
        *passed_to(SelfSigned, {"--self-signed-cert-validity=3": "years"}),
        *running(EtcdServer, gate),
    ]
    return Start(rows, basics(place, "https"), STUBS)


def joining(place: Place) -> Start:
    """There is no other member to ask, so this start ends with the call that would look for one."""
    own, other = url("https"), url("https")
    cluster = {
        f"--initial-cluster=default={own},other={other}": (
            "config.initial_cluster",
            {"default": [own], "other": [other]},
        ),
        "--initial-cluster-state=existing": "config.initial_cluster_state",
        "--force-new-cluster=true": read_by(bootstrap.find, "config.force_new_cluster"),
    }
    peers = {**peer_files(place), "--peer-cert-allowed-hostname=peer.test": "self.allowed_hostnames"}
    rows = [*passed_to(bootstrap.find, cluster), *passed_to(TLSInfo.server_context, peers)]
    others = [f"--data-dir={place.folder}/data", f"--listen-client-urls={url()}", f"--listen-peer-urls={own}"]
    return Start(
        rows,
        [*others, f"--initial-advertise-peer-urls={own}"],
        [*STUBS, Stub(bootstrap, "find", runs_forever)],
    )


def from_a_file(place: Place) -> Start:
    settings = dict(word[2:].split("=") for word in basics(place))
    file = place.file("etcd.yaml", {**settings, "name": "from-file"})
    return Start(passed_to(Consensus, {f"--config-file={file}": ("config.name", "from-file")}), stubs=STUBS)


def peer_authentication_without_a_ca(place: Place) -> Start:
    """With a CA, peers always need a certificate, as in etcd. So the flag only insists on the CA."""
    row = logged("--peer-client-cert-auth=true", "--peer-client-cert-auth needs --peer-trusted-ca-file")
    return Start([row], [*basics(place, "https"), "--auto-tls", "--peer-auto-tls"], STUBS, status=1)


STARTS = (without_tls, with_certificates, self_signed, joining, from_a_file, peer_authentication_without_a_ca)


@pytest.mark.parametrize("start", STARTS)
def test_flags_reach_the_code_that_uses_them(start: Callable[[Place], Start], short_path: Path) -> None:
    place = Place(short_path)
    wiring.check(app.main, app.declare_flags(), place, start(place))


def test_every_flag_has_a_row(tmp_path: Path) -> None:
    place = Place(tmp_path)
    assert not wiring.unchecked(app.declare_flags(), [start(place) for start in STARTS])
