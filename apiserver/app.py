"""The apiserver: creates all parts, connects them and runs them."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import logging
import ssl
import sys
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from typing import Any

from apimachinery import errors
from apimachinery.scheme import Scheme
from apiserver import encryptionconfig, options, tls
from apiserver.access import Access
from apiserver.addresses import external_address
from apiserver.admission import plugins
from apiserver.admission.policystatuses import PolicyStatuses
from apiserver.aggregation.controller import Aggregator
from apiserver.aggregation.remote import ProxyIdentity
from apiserver.allocation.addresses import is_cached, ready_ranges
from apiserver.allocation.services import ServiceAllocator
from apiserver.auth import configuration, statictokens, tokens
from apiserver.auth.authenticate import Authenticates
from apiserver.auth.externalsigner import ExternalSigner, over_socket
from apiserver.bootstrap.hooks import Bootstrap
from apiserver.extensions.controller import CustomResources
from apiserver.flowcontrol.controller import FlowConfiguration
from apiserver.flowcontrol.flow import FlowControl
from apiserver.kinds import SCHEME, served_kinds
from apiserver.options import REQUEST_SECONDS
from apiserver.registry.registry import Registry, Settings
from apiserver.registry.webhookconnections import WebhookConnections
from apiserver.reloading import Reloader
from apiserver.request.message import App
from apiserver.rest import (
    auditpolicy,
    discovery,
    kubelet,
    leaseholder,
    readonly,
    reviews,
    routes,
    subresources,
)
from apiserver.rest.auditsetup import Auditing
from apiserver.rest.bindings import Bindings
from apiserver.rest.chain import build_chain
from apiserver.rest.componentstatus import BESIDE, ComponentStatuses, Unhealthy, over_https
from apiserver.rest.dispatch import Watches
from apiserver.rest.eviction import Evictions
from apiserver.rest.health import ServerHealth
from apiserver.rest.openapi import OpenApi
from apiserver.rest.proxy import BackendProxy
from apiserver.rest.resources import Resources, VerbHandlers
from apiserver.rest.tokenrequest import TokenRequests
from apiserver.rest.verbs import Verbs
from apiserver.storage import migration, transform
from apiserver.storage.cacher import Cacher
from apiserver.storage.compactor import compact_forever
from apiserver.storage.etcd import EtcdStore
from apiserver.storage.interface import PREFIX, StorageError, Store
from componentbase import features, linux, log, sdnotify, tasks, tlsutil, tracingflags
from componentbase.flags import Flags, Values
from componentbase.health import Health
from componentbase.http.server import serve
from componentbase.version import GIT_VERSION
from componentbase.zpages import Pages
from etcdlite.client import EtcdClient
from kubeclient.transport import from_kubeconfig

logger = logging.getLogger("apiserver.app")

ACCEPTS = 32  # new connections in one turn of the event loop
SHUTDOWN_GRACE = 10.0
CLOSE_TIMEOUT = 2.0
KEYS_SECONDS = 3600  # for which clients may keep the public keys of tokens


class Server:
    """One apiserver over any store. Tests use it too."""

    def __init__(
        self,
        values: Values,
        store: Store,
        authenticator: Authenticates | None = None,
        signer: ExternalSigner | None = None,
    ) -> None:
        """`signer` must have been started."""
        self.values = values
        self.signer = signer
        self.store = store
        served = served_kinds(options.turned_off(values.runtime_config))
        self.scheme = Scheme(served)  # a copy, because custom resources are added and removed
        self.cacher = Cacher(store, self.scheme, is_read_only=values.read_only)
        self.watches = Watches(values.min_request_timeout)
        self.hooks = readonly.NoWebhooks() if values.read_only else WebhookConnections()
        self.settings = Settings(event_ttl=int(values.event_ttl), trace_objects=values.trace_objects)
        self.registry = self._registry()
        self.access = Access(values, self.registry, self.scheme, self.hooks, signer)
        self.reloader = self._reloader()
        has_manifests = False
        if not values.read_only:  # such a server answers reviews, and must call no webhook for them
            self.registry.admission = admission = self._admission()
            has_manifests = bool(admission.manifests)
        self.bootstrap = Bootstrap(self.registry, self.scheme, store, values, has_manifests=has_manifests)
        self.health = self._health()
        self.auditing = Auditing(values)
        self.app = self._app(authenticator or self.access)

    def _reloader(self) -> Reloader:
        values = self.values
        reloader = Reloader()
        authorities = (values.client_ca_file, values.requestheader_client_ca_file)
        reloader.follow("CA bundle", self._reload_authorities, *authorities)
        reloader.follow(
            "authentication config", self.access.reload_authentication, values.authentication_config
        )
        reloader.follow("authorization config", self.access.reload_authorization, values.authorization_config)
        if values.encryption_provider_config_automatic_reload:
            reloader.follow("encryption config", self._reload_encryption, values.encryption_provider_config)
        return reloader

    async def _reload_authorities(self) -> None:
        await self.access.reload_authorities()
        if not self.values.read_only:
            await self.bootstrap.publish_authentication_info()  # for extension API servers

    async def _reload_encryption(self) -> None:
        assert isinstance(self.store, EtcdStore)
        file = self.values.encryption_provider_config
        transformers = await asyncio.to_thread(encryptionconfig.load, file)
        self.store.use_encryption(key_transformer(transformers))
        await self.cacher.follow_new_keys()

    def _registry(self) -> Registry:
        services = ServiceAllocator(
            self.store,
            self.values.service_cluster_ip_range,
            self.values.service_node_port_range,
            lambda default: ready_ranges(self.cacher, self.scheme, default),
            lambda address: is_cached(self.cacher, self.scheme, address),
        )
        return Registry(self.store, self.cacher, allocators={"services": services}, settings=self.settings)

    def _admission(self) -> plugins.AdmissionChain:
        enabled, disabled = self.values.enable_admission_plugins, self.values.disable_admission_plugins
        chain = plugins.build(enabled, disabled, self._admission_context())
        for manifests in chain.manifests:
            self.reloader.follow_manifests(manifests)
        return chain

    def _admission_context(self) -> plugins.Context:
        return plugins.Context(
            self.cacher,
            self.registry,
            self.scheme,
            self.access.authorizer,
            self.access.rbac,
            self.hooks,
            self.values.allow_privileged,
            _admission_settings(self.values),
            self.values.default_not_ready_toleration_seconds,
            self.values.default_unreachable_toleration_seconds,
        )

    def _components(self) -> ComponentStatuses:
        async def store() -> str:
            try:
                await self.store.current_revision()
            except StorageError as error:
                raise Unhealthy(str(error)) from error
            return "ok"

        beside = {name: over_https(port) for name, port in BESIDE.items()}
        return ComponentStatuses({**beside, "etcd-0": store})

    def _health(self) -> Health:
        health = ServerHealth(self.store, self.cacher, self.watches)
        for name in () if self.values.read_only else self.bootstrap.names:
            health.add(f"poststarthook/{name}", self.bootstrap.check(name), live=False)
        health.add("shutdown", health.check_not_stopping, live=False)
        return health

    def _resources(self, verbs: Verbs) -> Resources:
        """The handler of /api and /apis, with all subresources and computed resources."""
        review_handlers = reviews.Reviews(
            self.access.authorizer, self.access.rbac, self.access.verifier, self.access.other_user
        )
        bindings = Bindings(self.registry, self.scheme, is_subresource=False)
        virtual: dict[tuple[str, str, str], VerbHandlers] = {
            (each.kind.group, each.kind.version, each.kind.resource): {"create": verbs.create_virtual(each)}
            for each in (bindings, *review_handlers.resources())
        }
        virtual[("", "v1", "componentstatuses")] = self._components().table()
        table = {**subresources.table(verbs), **self._node_proxy().table()}
        table.update(BackendProxy(self.registry, self.scheme).table())
        for parent, name, resource in (
            ("pods", "binding", Bindings(self.registry, self.scheme, is_subresource=True)),
            ("pods", "eviction", Evictions(self.registry, self.scheme)),
            ("serviceaccounts", "token", self._token_requests()),
        ):
            table["", parent, name] = {"create": verbs.create_virtual(resource)}
        return Resources(self.scheme, verbs, table, virtual, self.custom_resources.settle)

    def _app(self, authenticator: Authenticates) -> App:
        values = self.values
        found = discovery.Discovery(self.scheme, reviews.EXTRAS, external_address(values))
        self.openapi = openapi = OpenApi(self.scheme, found.group_versions, reviews.EXTRAS)
        identity = ProxyIdentity(values.proxy_client_cert_file, values.proxy_client_key_file)
        self.aggregator = Aggregator(self.registry, self.scheme, found.group_versions(), identity)
        found.elsewhere = openapi.elsewhere = self.aggregator
        definitions = readonly.DefinitionsAsStored if values.read_only else CustomResources
        self.custom_resources = definitions(self.registry, self.scheme, self.hooks)
        self.policy_statuses = PolicyStatuses(self.registry, self.scheme, self.custom_resources.settle)
        self.flow = FlowControl(values.max_requests_inflight, values.max_mutating_requests_inflight)
        self.flow_configuration = FlowConfiguration(self.registry, self.scheme, self.flow)
        resources = self._resources(Verbs(self.registry, self.watches))
        steps = build_chain(
            authenticator=authenticator,
            authorizer=self.access.authorizer,
            flow=self.flow,
            trace_objects=self.settings.trace_objects,
            audit=self.auditing.audit,
            find_backend=self.aggregator.remote_of,
            resources=self._guarded(resources),
            request_timeout=values.request_timeout or REQUEST_SECONDS,
            hsts_directives=values.strict_transport_security_directives,
        )
        return routes.build(
            steps,
            health=self.health,
            flow=self.flow,
            pages=Pages("kube-apiserver", values.texts()),
            found=found,
            openapi=openapi,
            keys=self._key_documents if self.access.verifier else None,
        )

    def _guarded(self, resources: Resources) -> leaseholder.Handler:
        if self.values.read_only:
            return readonly.only_reads(resources)
        leases = self.scheme.built_in("coordination.k8s.io", "leases")
        return leaseholder.only_for_holders(resources, leases, self.registry.reader)

    def _token_requests(self) -> TokenRequests:
        values = self.values
        sign: tokens.Sign | None = self.signer.sign if self.signer else None
        if values.service_account_signing_key_file:
            sign = tokens.signed_with(tokens.load_private_key(values.service_account_signing_key_file))
        issuer = tokens.Issuer(values.service_account_issuer[0], sign, time.time) if sign else None
        audiences = values.api_audiences or values.service_account_issuer
        return TokenRequests(
            self.registry,
            self.scheme,
            issuer,
            audiences,
            int(values.service_account_max_token_expiration),
            extends=values.service_account_extend_token_expiration,
            signer_longest=self.signer.longest if self.signer else 0,
        )

    def _node_proxy(self) -> kubelet.NodeProxy:
        values = self.values
        context = tls.kubelet_context(values)
        types = values.kubelet_preferred_address_types
        return kubelet.NodeProxy(
            self.registry,
            self.scheme,
            context,
            types,
            insecure_context=tls.kubelet_context(values, verify=False),
            timeout=values.kubelet_timeout,
        )

    def _key_documents(self) -> tuple[Any, Any, int]:
        issuer = self.values.service_account_issuer[0]
        own_url = f"https://{external_address(self.values)}/openid/v1/jwks"
        keys = tokens.key_set(self.access.token_keys.all())
        return (
            {
                "issuer": issuer,
                "jwks_uri": self.values.service_account_jwks_uri or own_url,
                "response_types_supported": ["id_token"],
                "subject_types_supported": ["public"],
                "id_token_signing_alg_values_supported": sorted({key["alg"] for key in keys["keys"]}),
            },
            keys,
            self.signer.seconds_fresh if self.signer else KEYS_SECONDS,
        )

    def _forget(self, revision: int) -> None:
        """Remove old events and documents from the caches, and give their memory back to the system."""
        self.cacher.forget_events_up_to(revision)
        if self.custom_resources.has_withdrawn:
            self.custom_resources.has_withdrawn = False
            self.openapi.drop_outdated()
            gc.collect()
        linux.release_free_memory()

    def _jobs(self) -> Iterator[tuple[str, Coroutine[Any, Any, None]]]:
        yield "cacher", self.cacher.run()
        yield "custom-resources", self.custom_resources.run()
        yield "reloader", self.reloader.run()
        yield "oidc-discovery", self.access.discover_issuers()
        yield "audit", self.auditing.run()
        if self.signer is not None:
            yield "external-signer", self.signer.run()
        if self.values.read_only:  # the others write objects, or call servers that objects name
            return
        yield "bootstrap", self.bootstrap.run()
        yield "aggregator", self.aggregator.run()
        yield "flow-configuration", self.flow_configuration.run()
        yield "webhook-connections", self.hooks.run()
        yield "policy-statuses", self.policy_statuses.run()
        if self.access.verifier is not None:
            yield "token-last-uses", self.access.last_uses.run()
        if isinstance(self.store, EtcdStore) and self.values.etcd_compaction_interval:
            yield "compactor", compact_forever(self.store, self.values.etcd_compaction_interval, self._forget)

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """The background tasks: the cache, the post-start hooks, compaction and others.

        Each contains the failures of its objects and peers. One that raises is broken, and ends the server.
        """
        async with asyncio.TaskGroup() as group:
            jobs = [group.create_task(job, name=name) for name, job in self._jobs()]
            try:
                yield
            finally:
                for job in jobs:
                    job.cancel()


def key_transformer(transformers: transform.Transformers) -> Any:
    """Returns a function that finds the encryption for a storage key, by the kind of its object."""
    by_prefix = {kind.storage_prefix: transformers.of(kind.group_resource) for kind in reversed(list(SCHEME))}
    by_prefix[migration.OLD_CLASSES] = by_prefix[migration.CLASSES]
    custom: dict[str, transform.Transformer] = {}

    def of(key: str) -> transform.Transformer:
        parts = key[len(PREFIX) :].split("/", 2)
        found = by_prefix.get("/".join(parts[:2])) or by_prefix.get(parts[0])
        if found is None and "." in parts[0] and len(parts) > 1:
            # The key of a custom resource begins with <group>/<plural>.
            group_resource = f"{parts[1]}.{parts[0]}"
            found = custom.setdefault(group_resource, transformers.of(group_resource))
        return found or transform.PLAIN

    return of


@contextlib.asynccontextmanager
async def _signer(values: Values) -> AsyncIterator[ExternalSigner | None]:
    """The process that signs tokens, if there is one. Raises SignerFailure."""
    if not values.service_account_signing_endpoint:
        yield None
        return
    async with over_socket(values.service_account_signing_endpoint) as call:
        signer = ExternalSigner(call)
        await signer.start(int(values.service_account_max_token_expiration))
        yield signer


async def run(values: Values) -> None:
    """Serve until cancelled. Then readyz fails, watches are closed, and requests in flight are completed."""
    transformers = (
        encryptionconfig.load(values.encryption_provider_config)
        if values.encryption_provider_config
        else transform.Transformers({})
    )
    credentials = [name or None for name in (values.etcd_cafile, values.etcd_certfile, values.etcd_keyfile)]
    context = tls.serving_context(values)
    tasks.collect_garbage_rarely()
    async with (
        _signer(values) as signer,
        EtcdClient(
            values.etcd_servers,
            ca=credentials[0],
            cert=credentials[1],
            key=credentials[2],
            follow_leader=True,
        ) as client,
    ):
        store = EtcdStore(client, key_transformer(transformers), prefix=values.etcd_prefix)
        server = Server(values, store, signer=signer)
        async with server.running():
            await _serve(server, values, context)


async def _serve(server: Server, values: Values, context: ssl.SSLContext) -> None:
    def listening(port: int) -> None:
        logger.info("serving securely on %s:%s", values.bind_address, port)
        sdnotify.ready()

    async with asyncio.TaskGroup() as group:
        listener = group.create_task(
            serve(
                server.app,
                host=values.bind_address,
                port=values.secure_port,
                ssl_context=context,
                shutdown_grace=SHUTDOWN_GRACE,
                max_streams=values.http2_max_streams_per_connection,
                accepts=ACCEPTS,
                on_listening=listening,
            ),
            name="listener",
        )
        try:
            await asyncio.shield(listener)
        except asyncio.CancelledError:
            server.watches.stopping = True
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CLOSE_TIMEOUT):
                    if server.cacher.ready.is_set() and not values.read_only:  # it may have joined
                        await server.bootstrap.leave()
            await asyncio.sleep(values.shutdown_delay_duration)
            server.watches.stop()
            listener.cancel()
            raise


def _admission_settings(values: Values) -> dict[str, Any]:
    file = values.admission_control_config_file
    return plugins.read_settings(values.enable_admission_plugins, values.disable_admission_plugins, file)


def _file_flaws(values: Values) -> list[str]:
    """The faults in the files that flags name."""
    checks: list[tuple[str, Callable[[str], object]]] = [
        ("authentication-config", lambda path: configuration.load(path, "AuthenticationConfiguration")),
        ("authorization-config", lambda path: configuration.load(path, "AuthorizationConfiguration")),
        ("audit-policy-file", auditpolicy.load),
        ("audit-webhook-config-file", from_kubeconfig),
        ("encryption-provider-config", encryptionconfig.load),
        ("service-account-key-file", tokens.load_public_keys),
        ("service-account-signing-key-file", tokens.load_private_key),
        ("client-ca-file", tlsutil.check_ca_file),
        ("requestheader-client-ca-file", tlsutil.check_ca_file),
        ("token-auth-file", statictokens.load),
        ("authentication-token-webhook-config-file", from_kubeconfig),
        ("authorization-webhook-config-file", from_kubeconfig),
    ]
    wrong = []
    for name, check in checks:
        given = getattr(values, name.replace("-", "_"))
        try:
            for path in filter(None, given if isinstance(given, list) else [given]):
                check(path)
        except (TypeError, ValueError, OSError) as error:
            wrong.append(f"--{name}: {error}")
    try:
        _admission_settings(values)
    except (TypeError, ValueError, OSError) as error:
        wrong.append(f"--admission-control-config-file: {error}")
    return wrong


def declare_flags() -> Flags:
    return options.declare_flags(plugins.describe())


def main(argv: Sequence[str]) -> int:
    values = declare_flags().parse(argv)
    wrong = options.check(values)
    wrong += plugins.unknown(values.enable_admission_plugins, values.disable_admission_plugins)
    if not any(options.gate_flaws(values)):
        with features.configured(values.feature_gates, values.emulated_version):  # a file may need a gate
            wrong += _file_flaws(values)
    if wrong:
        if not argv:  # a learner tries this first, to see what the server needs
            wrong.append(options.NO_TOKENS)
        for text in wrong:
            print(f"kube-apiserver: {text}", file=sys.stderr)
        return 2
    log.setup("apiserver", values.v, format=values.logging_format)
    tracingflags.apply("apiserver", values)
    logger.info("Starting", extra={"version": GIT_VERSION})
    for note in options.complete(values):
        logger.warning("%s", note)
    started = time.monotonic()
    with features.configured(values.feature_gates, values.emulated_version):
        code = tasks.run(lambda: run(values))
    logger.info("stopped after %.0f s", time.monotonic() - started)
    return code


__all__ = ["Server", "errors", "main", "run"]
