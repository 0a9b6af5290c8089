"""Shared parts of a member's services: settings, state machine, requests, and the header of responses."""

from __future__ import annotations

from contextvars import ContextVar
from dataclasses import dataclass, field

from etcdlite import defaults
from etcdlite.auth.errors import InvalidAuthToken
from etcdlite.auth.store import NOBODY, Caller
from etcdlite.auth.tokens import IDLE_SECONDS
from etcdlite.consensus.status import ConsensusStatus
from etcdlite.mvcc import wire
from etcdlite.mvcc.errors import NoSpace
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.server.readiness import Readiness
from etcdlite.server.requests import Requests
from etcdlite.server.resting import RestTracker
from etcdlite.server.statemachine import EtcdStateMachine

_HEADER = 1
_REQUEST_TIMEOUT = defaults.request_timeout(defaults.ELECTION_TIMEOUT)


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """Limits of the API, named after etcd's flags. Times are seconds, sizes are bytes."""

    max_request_bytes: int = defaults.MAX_REQUEST_BYTES
    max_txn_ops: int = 128
    request_timeout: float = _REQUEST_TIMEOUT
    election_timeout: float = defaults.ELECTION_TIMEOUT
    heartbeat_interval: float = defaults.HEARTBEAT_INTERVAL
    follower_rest: bool = True  # a follower without clients may get entries in batches
    progress_notify_interval: float = 600.0
    quota_backend_bytes: int = 2 << 30
    strict_reconfig_check: bool = True
    max_learners: int = 1
    enable_v2: bool = False
    enable_grpc_gateway: bool = True
    host_whitelist: tuple[str, ...] = ()  # empty: any host
    auth_token_ttl: float = IDLE_SECONDS
    cluster_token: str = defaults.CLUSTER_TOKEN
    corrupt_check_time: float = 0.0  # between two comparisons of data with the other members; 0: never
    initial_corrupt_check: bool = False  # compare before serving
    feature_gates: dict[str, bool] = field(default_factory=dict)  # those that flags have set


@dataclass(frozen=True, slots=True)
class Credentials:
    """Proof of identity of a call: a token, or the common name of the client's certificate."""

    token: str = field(default="", repr=False)
    common_name: str = ""


credentials: ContextVar[Credentials] = ContextVar("credentials")


@dataclass(slots=True)
class Member:
    """One member, as its services use it."""

    settings: Settings
    state_machine: EtcdStateMachine
    requests: Requests
    is_learner: bool = False
    _identity: bytes = b""
    _header: tuple[int, bytes] = (-1, b"")  # the last one made, since many responses share a revision
    rest: RestTracker = field(init=False)
    readiness: Readiness = field(init=False)

    def __post_init__(self) -> None:
        self.rest = RestTracker(self.requests, self.settings.heartbeat_interval)
        self.readiness = Readiness(self.settings.election_timeout)

    def identify(self, status: ConsensusStatus) -> None:
        """Store cluster, member and term for the headers. Called whenever one of them changes."""
        self.is_learner = status.is_learner
        self.readiness.set_leader(known=bool(status.leader_id))
        self._identity = (
            wire.number(1, status.cluster_id) + wire.number(2, status.member_id) + wire.number(4, status.term)
        )
        self._header = (-1, b"")

    def caller(self) -> Caller:
        """The user of the current call. NOBODY while authentication is off. Raises InvalidAuthToken."""
        auth = self.state_machine.auth
        if not auth.enabled:
            return NOBODY
        given = credentials.get(Credentials())
        name: str | None = given.common_name
        if given.token:
            name = auth.tokens.user(given.token, self.state_machine.monotonic())
            if name is None:
                raise InvalidAuthToken
        return Caller(name, auth.revision) if name else NOBODY

    def check_space(self, cost: int) -> None:
        """Refuse a request that would exceed this member's quota, and trigger the alarm. Raises NoSpace."""
        if not self.state_machine.has_space(cost):
            self.state_machine.refused_for_space.set()
            raise NoSpace

    def check_admin(self) -> None:
        """Require an administrator. Raises UserEmpty, PermissionDenied, InvalidAuthToken."""
        self.state_machine.auth.check_admin(self.caller())

    def header(self, revision: int | None = None) -> bytes:
        """The encoded header field of a response. `revision` None means the store's current one."""
        revision = self.state_machine.store.revision if revision is None else revision
        if revision != self._header[0]:
            self._header = revision, wire.chunk(_HEADER, self._identity + wire.number(3, revision))
        return self._header[1]

    def response_header(self) -> rpc.ResponseHeader:
        """The header as a message, for responses that are not frequent."""
        status = self.requests.consensus.status()
        return rpc.ResponseHeader(
            cluster_id=status.cluster_id,
            member_id=status.member_id,
            revision=self.state_machine.store.revision,
            raft_term=status.term,
        )
