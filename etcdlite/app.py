"""The member's command line: etcd's flags and ETCD_ variables, turned into a running EtcdServer."""

from __future__ import annotations

import contextlib
import faulthandler
import os
import ssl
import sys
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from componentbase import flags, tasks
from componentbase.failures import explain
from componentbase.grpcwire.keepalive import Keepalive
from etcdlite import configfile, defaults, logoutputs, otherflags, tlsflags
from etcdlite.consensus import bootstrap
from etcdlite.consensus.config import ConsensusConfig
from etcdlite.consensus.errors import ConfigurationError, Removed
from etcdlite.consensus.membership import check_own_urls, parse_cluster
from etcdlite.mvcc.errors import DatabaseDamaged
from etcdlite.server import compactor, garbage, ports, traces
from etcdlite.server.context import Settings
from etcdlite.server.ports import ListenConfig
from etcdlite.server.server import EtcdServer
from etcdlite.server.statemachine import NewerEntry
from etcdlite.snapshot import datadir, waldir
from etcdlite.version import API_VERSION, SERVER_VERSION
from etcdlite.wal.records import WalCorrupt

_SETTINGS = Settings()
_KEEPALIVE = Keepalive()
# Their messages tell the operator all there is to know, so they get no traceback.
_EXPECTED_EXITS = (ConfigurationError, DatabaseDamaged, WalCorrupt, NewerEntry, Removed)


def declare_flags() -> flags.Flags:
    known = flags.Flags(
        "etcdlite",
        "An etcdlite member: etcd v3 over Raft.",
        env_prefix="ETCD_",
        go_flag=True,
        version=f"etcd Version: {SERVER_VERSION}\nAPI version: {API_VERSION}",
    )
    known.string("config-file", "", "A YAML file with flags. It replaces all other flags and variables.")
    known.string("name", defaults.NAME, "Human-readable name for this member.")
    known.string("data-dir", "", "Path to the data directory (default: <name>.etcd).")
    known.string("wal-dir", "", "Path to a dedicated directory for the log (default: <data-dir>/member/wal).")
    known.strings("listen-client-urls", [defaults.CLIENT_URL], "URLs to listen on for clients.")
    known.strings("advertise-client-urls", [defaults.CLIENT_URL], "Client URLs for the other members.")
    known.strings("listen-peer-urls", [defaults.PEER_URL], "URLs to listen on for peers.")
    known.strings("initial-advertise-peer-urls", [defaults.PEER_URL], "Peer URLs that the other members get.")
    known.boolean("enable-v2", _SETTINGS.enable_v2, "Serve etcd's v2 API as well.")
    known.strings("listen-metrics-urls", [], "URLs for /health, /version and /metrics.")
    known.string("initial-cluster", "", "The first members, as name=peerURL,...")
    known.string(
        "initial-cluster-token", defaults.CLUSTER_TOKEN, "A text that makes the ids of this cluster unique."
    )
    known.string(
        "initial-cluster-state",
        defaults.CLUSTER_STATE,
        "Found a new cluster, or join one.",
        choices=["new", "existing"],
    )
    known.boolean("force-new-cluster", False, "Start a new cluster with this member alone and its data.")
    known.boolean(
        "strict-reconfig-check",
        _SETTINGS.strict_reconfig_check,
        "Refuse membership changes that would cost the majority.",
    )
    known.integer("max-learners", _SETTINGS.max_learners, "Maximum of learners in the cluster.")
    tlsflags.declare(known)
    _declare_http(known)
    _declare_limits(known)
    _declare_behaviour(known)
    otherflags.declare(known)
    return known


def _declare_limits(known: flags.Flags) -> None:
    known.integer(
        "heartbeat-interval",
        round(defaults.HEARTBEAT_INTERVAL * 1000),
        "Milliseconds between a leader's heartbeats.",
    )
    known.integer(
        "election-timeout",
        round(defaults.ELECTION_TIMEOUT * 1000),
        "Milliseconds without a leader before an election.",
    )
    known.integer(
        "snapshot-count", defaults.SNAPSHOT_COUNT, "Applied entries between two compactions of the log."
    )
    for prefix in ("", "experimental-"):
        known.integer(
            f"{prefix}snapshot-catchup-entries",
            defaults.CATCH_UP_ENTRIES,
            "Entries kept behind a compaction of the log.",
        )
    known.integer("quota-backend-bytes", 0, "Limit of the database (0: 2 GiB; negative: none).")
    known.string(
        "auto-compaction-mode",
        "periodic",
        "Unit of the retention: time or revisions.",
        choices=["periodic", "revision"],
    )
    known.string("auto-compaction-retention", "0", "History to keep: time or revisions.")
    known.integer("max-request-bytes", defaults.MAX_REQUEST_BYTES, "Maximum size of a request.")
    known.integer("max-txn-ops", _SETTINGS.max_txn_ops, "Maximum of operations in a transaction.")
    known.integer(
        "max-concurrent-streams", defaults.MAX_STREAMS, "Maximum of concurrent calls on one connection."
    )
    known.duration("grpc-keepalive-min-time", _KEEPALIVE.min_time, "Minimum time between pings of a client.")
    known.duration(
        "grpc-keepalive-interval", _KEEPALIVE.interval, "Idle time of a connection before a ping is sent."
    )
    known.duration("grpc-keepalive-timeout", _KEEPALIVE.timeout, "Time to wait for the response to a ping.")


def _declare_behaviour(known: flags.Flags) -> None:
    known.boolean(
        "pre-vote", defaults.PRE_VOTE, "Before an election, ask the other members if it can be won."
    )
    known.boolean(
        "lease-reads",
        defaults.LEASE_READS,
        "Serve reads by a lease. Turn it off if a machine may be paused.",
    )
    known.boolean(
        "follower-rest", _SETTINGS.follower_rest, "As a follower without clients, accept entries in batches."
    )
    for prefix in ("", "experimental-"):
        known.boolean(
            f"{prefix}initial-corrupt-check",
            _SETTINGS.initial_corrupt_check,
            "Compare data with other members at the start.",
        )
        known.duration(
            f"{prefix}corrupt-check-time",
            _SETTINGS.corrupt_check_time,
            "Time between comparisons of data (0: never).",
        )
    for prefix in ("experimental-", ""):
        known.duration(
            f"{prefix}watch-progress-notify-interval",
            _SETTINGS.progress_notify_interval,
            "Time between progress notifications.",
        )
    known.integer("auth-token-ttl", round(_SETTINGS.auth_token_ttl), "Seconds until an unused token expires.")
    traces.add_flags(known)
    logoutputs.declare(known)


def _declare_http(known: flags.Flags) -> None:
    known.strings("listen-client-http-urls", [], "URLs for HTTP. Then --listen-client-urls serve only gRPC.")
    known.boolean("enable-grpc-gateway", _SETTINGS.enable_grpc_gateway, "Serve the v3 API as JSON over HTTP.")
    known.strings("host-whitelist", ["*"], "Names by which HTTP clients without TLS may call this member.")


def _initial_cluster(given: flags.Values, origin: datadir.Origin) -> dict[str, list[str]]:
    """The first members with their URLs; by default this member alone. Raises ConfigurationError."""
    alone = {given.name: list(given.initial_advertise_peer_urls)}
    if origin is not datadir.Origin.NEW:  # the log knows the members, so no mistake in the flag matters
        with contextlib.suppress(ConfigurationError):
            return parse_cluster(given.initial_cluster) | alone
        return alone
    cluster = parse_cluster(given.initial_cluster) if given.initial_cluster else alone
    check_own_urls(cluster, given.name, given.initial_advertise_peer_urls)
    return cluster


def _check(given: flags.Values) -> None:
    """Refuse values that cannot work, by the name of the flag. Raises ConfigurationError."""
    if given.election_timeout < 5 * given.heartbeat_interval:
        raise ConfigurationError(
            f"--election-timeout[{given.election_timeout}ms] should be at least as 5 times as "
            f"--heartbeat-interval[{given.heartbeat_interval}ms]"
        )
    for flag in ("max_concurrent_streams", "grpc_keepalive_interval", "grpc_keepalive_timeout"):
        if getattr(given, flag) <= 0:
            raise ConfigurationError(f"--{flag.replace('_', '-')} must be more than 0")
    if given.auth_token_ttl < 0:
        raise ConfigurationError("--auth-token-ttl must not be negative")
    listeners = ("listen_client_urls", "listen_client_http_urls", "listen_peer_urls", "listen_metrics_urls")
    for flag in (*listeners, "advertise_client_urls"):
        for url in getattr(given, flag):
            if not _has_scheme_and_port(url):
                raise ConfigurationError(f"--{flag.replace('_', '-')}: {url!r} is not http(s)://host:port")
    grpc_addresses = {urlsplit(url).netloc for url in given.listen_client_urls}
    for url in given.listen_client_http_urls:
        if urlsplit(url).netloc in grpc_addresses:
            raise ConfigurationError(f"--listen-client-http-urls: {url} has the same address as a client URL")


def _has_scheme_and_port(url: str) -> bool:
    try:
        return urlsplit(url).scheme in ("http", "https") and urlsplit(url).port is not None
    except ValueError:
        return False


def _either(given: flags.Values, name: str) -> Any:
    """The value of a flag of etcd 3.6, or of its older name with `experimental-`."""
    chosen = name if given.changed(name) else f"experimental-{name}"
    return getattr(given, chosen.replace("-", "_"))


def _consensus_config(
    given: flags.Values,
    data_dir: Path,
    wal_dir: Path | None,
    origin: datadir.Origin,
    peer_client_tls: ssl.SSLContext | None,
) -> ConsensusConfig:
    return ConsensusConfig(
        name=given.name,
        data_dir=data_dir,
        wal_dir=wal_dir,
        restored=origin is datadir.Origin.RESTORED,
        initial_cluster=_initial_cluster(given, origin),
        initial_cluster_token=given.initial_cluster_token,
        initial_cluster_state=given.initial_cluster_state,
        force_new_cluster=given.force_new_cluster,
        advertise_client_urls=given.advertise_client_urls,
        peer_client_tls=peer_client_tls,
        heartbeat_interval=given.heartbeat_interval / 1000,
        election_timeout=given.election_timeout / 1000,
        snapshot_count=given.snapshot_count,
        catch_up_entries=_either(given, "snapshot-catchup-entries"),
        max_request_bytes=given.max_request_bytes,
        pre_vote=given.pre_vote,
        lease_reads=given.lease_reads,
    )


def _settings(given: flags.Values) -> Settings:
    gates = {"InitialCorruptCheck": _either(given, "initial-corrupt-check")}
    gates |= otherflags.gates(given.feature_gates)
    return Settings(
        max_request_bytes=given.max_request_bytes,
        max_txn_ops=given.max_txn_ops,
        request_timeout=defaults.request_timeout(given.election_timeout / 1000),
        election_timeout=given.election_timeout / 1000,
        progress_notify_interval=_either(given, "watch-progress-notify-interval"),
        quota_backend_bytes=given.quota_backend_bytes or _SETTINGS.quota_backend_bytes,
        strict_reconfig_check=given.strict_reconfig_check,
        max_learners=given.max_learners,
        enable_v2=given.enable_v2,
        enable_grpc_gateway=given.enable_grpc_gateway,
        host_whitelist=() if "*" in given.host_whitelist else tuple(filter(None, given.host_whitelist)),
        auth_token_ttl=given.auth_token_ttl or _SETTINGS.auth_token_ttl,
        heartbeat_interval=given.heartbeat_interval / 1000,
        follower_rest=given.follower_rest,
        cluster_token=given.initial_cluster_token,
        corrupt_check_time=_either(given, "corrupt-check-time"),
        initial_corrupt_check=gates["InitialCorruptCheck"],
        feature_gates=gates,
    )


@contextlib.asynccontextmanager
async def opened(given: flags.Values) -> AsyncIterator[EtcdServer]:
    """The member that the flags describe, ready to `run`. It has its directory and ports during the block.

    A start has one order: lock, bind, read, check, and only then write. So one that is refused harms neither
    the data nor a running member. Raises ConfigurationError, DatabaseDamaged, WalCorrupt, OSError.
    """
    data_dir = Path(given.data_dir or f"{given.name}.etcd")
    try:
        _check(given)
        wal_dir = waldir.chosen(data_dir, given.wal_dir)
        tls = tlsflags.read(given, data_dir)
        listen = _listen_config(given, tls)
        peer_client_tls = tls.peers.client_context() if tls.peers else None
        settings = _settings(given)
        compaction = compactor.parse(given.auto_compaction_mode, given.auto_compaction_retention)
    except (OSError, ValueError) as error:
        raise ConfigurationError(str(error)) from error

    def keep_choices() -> None:
        waldir.bind(data_dir, wal_dir)
        tls.save_new_certificates()

    with datadir.locked(data_dir, wal_dir):
        async with ports.bound(listen) as bound:
            origin = datadir.prepare(data_dir, wal_dir, joins=given.initial_cluster_state == "existing")
            config = _consensus_config(given, data_dir, wal_dir, origin, peer_client_tls)
            found = await bootstrap.find(config, bound.peers)
            with datadir.kept_if_damaged(data_dir):
                server = EtcdServer(
                    config, settings, bound, found, compaction=compaction, on_accepted=keep_choices
                )
            yield server


def _listen_config(given: flags.Values, tls: tlsflags.MemberTLS) -> ListenConfig:
    if tls.clients is not None:
        tls.clients.server_context()  # report a file that cannot be read, even if no URL needs it
    return ListenConfig(
        client_urls=given.listen_client_urls,
        client_http_urls=given.listen_client_http_urls,
        metrics_urls=given.listen_metrics_urls,
        tls=tls.clients,
        peer_urls=given.listen_peer_urls or given.initial_advertise_peer_urls,
        peer_tls=tls.peers.server_context() if tls.peers else None,
        max_streams=given.max_concurrent_streams,
        keepalive=Keepalive(
            interval=given.grpc_keepalive_interval,
            timeout=given.grpc_keepalive_timeout,
            min_time=given.grpc_keepalive_min_time,
        ),
    )


def _leaves(group: BaseExceptionGroup[BaseException]) -> Iterator[BaseException]:
    for each in group.exceptions:
        if isinstance(each, BaseExceptionGroup):
            yield from _leaves(each)
        else:
            yield each


def read_flags(argv: Sequence[str], environ: Mapping[str, str]) -> flags.Values:
    """The flags, or the settings of `--config-file`. Raises FlagError and OSError for that file."""
    known = declare_flags()
    given = known.parse(argv, environ)
    if not given.config_file:
        return given
    loaded = configfile.load(Path(given.config_file), known)
    for name in given.texts():
        if given.changed(name) and name != "config-file":
            print(f"Flag --{name} has no effect here: --config-file replaces it", file=sys.stderr)
    for note in loaded.notes:
        print(note, file=sys.stderr)
    return loaded.values


def main(argv: Sequence[str]) -> int:
    """Run one member until SIGTERM. Returns the exit status."""
    try:
        given = read_flags(argv, os.environ)
        logoutputs.setup(given)
        traces.setup(given)
    except (flags.FlagError, OSError, ValueError) as error:
        print(f"etcdlite: {explain(error, (Exception,))}", file=sys.stderr)
        return 1
    faulthandler.enable()  # an unreadable page of the mapped database kills the process: print where

    garbage.set_thresholds()
    refused = False

    async def serve() -> None:
        nonlocal refused
        try:
            async with opened(given) as server:
                await server.run()
        except* _EXPECTED_EXITS as reasons:
            for reason in _leaves(reasons):
                print(f"etcdlite: {reason}", file=sys.stderr)
                # As in etcd, a removal is no failure. So `Restart=on-failure` leaves the member stopped.
                refused |= not isinstance(reason, Removed)

    status = tasks.run(serve)
    return 1 if refused else status
