"""The flags of a member: what is refused before the start, and the bounds of what is not."""

from __future__ import annotations

from pathlib import Path

import pytest

from etcdlite.consensus.errors import ConfigurationError
from etcdlite.server.context import Settings
from tests.etcdlite.server.starts import open_and_close


def settings(flags: str, folder: Path) -> Settings:
    return open_and_close(folder, *flags.split()).member.settings


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--heartbeat-interval=100 --election-timeout=499", "5 times"),
        ("--max-concurrent-streams=0", "--max-concurrent-streams must be more than 0"),
        ("--listen-peer-urls=http://localhost", "--listen-peer-urls"),
        ("--advertise-client-urls=ftp://localhost:1", "--advertise-client-urls"),
        ("--listen-client-urls=https://localhost:1", "https needs --cert-file"),
        ("--listen-metrics-urls=https://localhost:1", "https needs --cert-file"),
        ("--listen-client-http-urls=https://localhost:1", "https needs --cert-file"),
        ("--listen-client-http-urls=http://[::1]:1 --listen-client-urls=http://[::1]:1", "same address"),
        ("--auth-token-ttl=-1", "--auth-token-ttl must not be negative"),
        ("--cert-file=a", "together"),
        ("--key-file=a", "together"),
        ("--cert-file=a --key-file=b --client-cert-auth", "needs --trusted-ca-file"),
        ("--peer-cert-file=a --peer-key-file=b --peer-client-cert-auth", "needs --peer-trusted-ca-file"),
        ("--peer-auto-tls --peer-cert-allowed-cn=a", "--peer-cert-allowed-cn needs --peer-trusted-ca-file"),
        ("--peer-auto-tls --peer-trusted-ca-file=a", "would refuse the certificates of --peer-auto-tls"),
        ("--peer-auto-tls --peer-client-cert-file=a", "--peer-client-key-file must be given together"),
        ("--auto-tls --client-crl-file=a", "--client-crl-file needs --trusted-ca-file"),
        ("--self-signed-cert-validity=0", "must be from 1 to"),
        ("--tls-min-version=TLS1.3 --tls-max-version=TLS1.2", "is greater than"),
        ("--tls-min-version=TLS1.3 --cipher-suites=TLS_AES_128_GCM_SHA256", "when only TLS1.3"),
    ],
)
def test_what_cannot_work_is_refused_by_name(flags: str, message: str, tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match=message):
        settings(flags, tmp_path)


def test_the_least_values(tmp_path: Path) -> None:
    flags = "--heartbeat-interval=100 --election-timeout=500 --max-concurrent-streams=1"
    found = settings(flags, tmp_path)
    assert (found.heartbeat_interval, found.election_timeout) == (0.1, 0.5)


@pytest.mark.parametrize(
    ("flags", "field", "expected"),
    [
        ("--quota-backend-bytes=0", "quota_backend_bytes", 2 << 30),
        ("--quota-backend-bytes=1000000", "quota_backend_bytes", 1_000_000),
        ("--corrupt-check-time=7s", "corrupt_check_time", 7),
        ("--experimental-corrupt-check-time=7s", "corrupt_check_time", 7),
        ("--initial-cluster-token=mine", "cluster_token", "mine"),
        ("--follower-rest=false", "follower_rest", False),
        ("--feature-gates=InitialCorruptCheck=true,FastLeaseKeepAlive=false", "initial_corrupt_check", True),
        ("--feature-gates=PriorityRequest=false --v2-deprecation=write-only", "initial_corrupt_check", False),
    ],
)
def test_flags_become_settings(flags: str, field: str, expected: object, tmp_path: Path) -> None:
    assert getattr(settings(flags, tmp_path), field) == expected


@pytest.mark.parametrize(
    "flag", ["--snapshot-catchup-entries=7", "--experimental-snapshot-catchup-entries=7"]
)
def test_flags_tune_the_consensus(flag: str, tmp_path: Path) -> None:
    """No client can see their effect. The tests of `raft` and `consensus` check what the settings do."""
    flags = (flag, "--snapshot-count=9", "--lease-reads=false", "--max-request-bytes=100000")
    config = open_and_close(tmp_path, *flags).consensus.config
    assert config.max_request_bytes == 100_000
    assert (config.catch_up_entries, config.snapshot_count, config.lease_reads) == (7, 9, False)


@pytest.mark.parametrize(("given", "seconds"), [(7, 7), (0, 300)])
def test_an_unused_token_lasts_for_its_ttl(given: int, seconds: int, tmp_path: Path) -> None:
    tokens = open_and_close(tmp_path, f"--auth-token-ttl={given}").state_machine.auth.tokens
    tokens.assign("early", "ann", 0)
    tokens.assign("late", "ann", 1)
    assert (tokens.user("early", seconds), tokens.user("late", seconds)) == (None, "ann")


@pytest.mark.parametrize("name", ["data", "wal"])
@pytest.mark.parametrize(("mode", "is_reported"), [(0o755, False), (0o770, True), (0o707, True)])
def test_a_directory_that_others_may_change_is_reported(
    name: str, mode: int, is_reported: bool, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / name).mkdir()
    (tmp_path / name).chmod(mode)
    open_and_close(tmp_path / "data", f"--wal-dir={tmp_path / 'wal'}")
    assert (f"{tmp_path / name} has the permissions" in caplog.text) == is_reported
