"""Lab checks for etcd, the API servers, and the control plane components that use them."""

from __future__ import annotations

import ipaddress
import json
import ssl
from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery import leases
from componentbase.wellknown import API_PORT, ETCD_PORT
from deploy.access import probes
from deploy.access.api import APIError, collection_path, unless_gone
from deploy.addons.table import ADDONS
from deploy.advice import kubectl
from deploy.topology import Host
from hardway.labs.check import daemons
from hardway.labs.check.crashes import last_words
from hardway.labs.check.verdict import Observations, Problem
from hardway.labs.check.work import Work
from kubeclient.tls import tls_context
from pki import kubeconfig

TIMEOUT = 5.0
BEGIN_ANEW = (
    "A member stores the --initial-* flags from its first start. No API server has written any data "
    "yet, so correct the files and then reset all members: `on controllers systemctl stop etcdlite; "
    "on controllers 'rm -rf /var/lib/etcd/member; systemctl daemon-reload; systemctl start etcdlite'`"
)


def members(work: Work, *names: str) -> Observations:
    """Check that the named etcd members have a leader and accept only clients with a certificate."""
    state, hosts = work.plan.state, work.hosts_of("etcdlite")
    is_unused = not any(state.log(host.name, "apiserver").exists() for host in hosts)
    for host in (host for host in hosts if host.name in names):
        if problem := daemons.not_running(work, host, "etcdlite"):
            yield problem
        elif reason := probes.etcd_problem(work.access(host)):
            fix = BEGIN_ANEW if is_unused else last_words(state, host.name, "etcdlite")
            text = f"{host.name}: the etcd member is not healthy: {reason}"
            yield Problem(text, fix, may_pass=True, unit="etcdlite")
        else:
            yield _etcd_service(work, host)


def _etcd_service(work: Work, host: Host) -> Problem | None:
    """Check that an etcd member serves clients with a certificate, and rejects clients without one.

    Also checks its data directory and advertised URLs. Returns the first problem, or None.
    """
    pki, access, name = work.plan.inventory.path, work.access(host), f"{host.name}: the etcd member"
    client, stranger = (ssl.create_default_context(cafile=pki("etcd-ca.pem")) for _ in range(2))
    client.load_cert_chain(pki("apiserver-etcd-client.pem"), pki("apiserver-etcd-client-key.pem"))
    for address in (host.address, "127.0.0.1"):
        if reason := probes.http_problem(access, address, ETCD_PORT, "/health", client):
            return Problem(f"{name} does not serve clients: {reason}", may_pass=True, unit="etcdlite")
    if probes.http_problem(access, host.address, ETCD_PORT, "/health", stranger) is None:
        return Problem(f"{name} serves a client that has no certificate", unit="etcdlite")
    if not work.file(host, "/var/lib/etcd/member").is_dir():
        return Problem(f"{name} has no data in /var/lib/etcd, where backups expect it", unit="etcdlite")
    served = {f"https://{address}:{ETCD_PORT}" for address in (host.address, host.name)}
    for argument in daemons.arguments(work, host, "etcdlite"):
        flag, _, urls = argument.partition("=")
        if flag == "--advertise-client-urls" and served.isdisjoint(urls.split(",")):
            return Problem(f"{name} advertises the wrong client URL {urls}", unit="etcdlite")
    return None


def _ask(work: Work, host: Host, path: str, user: str = "admin-inside") -> probes.Reply:
    """Send a GET request to the API server on `host`, authenticated with the given user's kubeconfig."""
    context = tls_context(kubeconfig.load(work.plan.inventory.path(f"{user}.kubeconfig")))
    return probes.ask_in(work.access(host), host.address, API_PORT, path, context, TIMEOUT)


def _not_serving(work: Work, host: Host) -> Problem | None:
    if problem := daemons.not_running(work, host, "apiserver"):
        return problem
    for path in ("/readyz", "/api/v1/namespaces/default/services/kubernetes"):
        reply = _ask(work, host, path)
        if reply.problem:
            text = f"{host.name}: apiserver fails on {path}: {reply.failed_checks or reply.problem}"
            return Problem(text, last_words(work.plan.state, host.name, "apiserver"), may_pass=True)
    found, network = json.loads(reply.body)["spec"]["clusterIP"], work.plan.topology.network
    if ipaddress.ip_address(found) != network.services[1]:
        return Problem(
            f"{host.name}: apiserver gave the kubernetes Service IP {found}, not {network.services[1]}",
            "etcd keeps the --service-cluster-ip-range of the first start. Correct the flag. Then type "
            "`on controller-0 etcdctl del --prefix /registry/`, which deletes every object, and restart "
            "each API server",
        )
    return None


def first_apiserver(work: Work, only: str) -> Observations:
    """Check that the first API server responds, unless the next lab step has already replaced it."""
    for host in work.hosts_of("apiserver", only):
        yield None if daemons.is_enabled(work, host, "apiserver") else _not_serving(work, host)


def apiservers(work: Work) -> Observations:
    """Check that each API server is ready, denies the scheduler access to Secrets, and encrypts them."""
    for host in work.hosts_of("apiserver"):
        flags = [argument.partition("=")[0] for argument in daemons.arguments(work, host, "apiserver")]
        if problem := _not_serving(work, host):
            yield problem
        elif _ask(work, host, "/api/v1/namespaces/default/secrets?limit=1", "scheduler").code == 200:
            yield Problem(f"{host.name}: apiserver wrongly allows the scheduler to read Secrets")
        elif flags and "--encryption-provider-config" not in flags:
            yield Problem(f"{host.name}: apiserver is running without --encryption-provider-config")
        else:
            yield None


def balancer(work: Work) -> Observations:
    """Check that both the workstation and the hosts can reach an API server through the load balancer."""
    work.api.get("/readyz")
    address = work.plan.topology.by_role("balancer")[0].address
    reason = probes.http_problem(work.plan.state.router_netns, address, API_PORT, "/readyz", work.api.context)
    yield Problem(f"the hosts cannot reach the API server: {reason}", may_pass=True) if reason else None


def leader(work: Work, unit: str, lease: str) -> Observations:
    """Check that one of the daemon's replicas holds and renews its leader election Lease."""
    leadership = leases.by_name(work.api.get(leases.LEADER_LEASES), work.api.date).get(lease)
    if leadership and leadership.is_held:
        yield None
        return
    host = work.hosts_of(unit)[0].name
    text = f"{host}: {unit} is running, but no replica holds the Lease {lease}"
    yield Problem(text, last_words(work.plan.state, host, unit), may_pass=True)


def _stored(work: Work, wanted: Mapping[str, Any]) -> Any:
    """Read an add-on's object from the API. Returns None if it does not exist."""
    metadata = wanted["metadata"]
    with unless_gone():
        return work.api.get(
            f"{collection_path(wanted['kind'], metadata.get('namespace'))}/{metadata['name']}"
        )
    return None


def applied(work: Work, addon: str) -> Observations:
    """Check that every object in an add-on's manifest exists in the cluster."""
    hosts = work.hosts_of("addonmanager")
    is_managed = any(daemons.is_enabled(work, host, "addonmanager") for host in hosts)
    for wanted in work.plan.addon(addon):
        name = f"{wanted['kind']}/{wanted['metadata']['name']}"
        text = f"{name} of {addon}.yaml does not exist"
        absent = Problem(text, "Finish the step", is_absent=True, may_pass=is_managed, away=name)
        yield None if _stored(work, wanted) else absent


def managed(work: Work) -> Observations:
    """Check that each add-on manager has every manifest, because it deletes the objects of a missing one."""
    for host in work.hosts_of("addonmanager"):
        for path in (f"/etc/kubernetes/addons/{addon}.yaml" for addon in ADDONS):
            absent = Problem(f"{host.name}: {path} is absent", "Paste its block again", is_absent=True)
            yield None if work.file(host, path).is_file() else absent


def metrics(work: Work) -> Observations:
    """Check that the API server forwards requests for the metrics API to the metrics server."""
    try:
        work.api.get("/apis/metrics.k8s.io/v1beta1/nodes")
    except APIError as error:
        fix = f"`{kubectl('describe apiservice v1beta1.metrics.k8s.io')}` may say why"
        yield Problem(f"the metrics API does not work: {error}", fix, may_pass=True)
    else:
        yield None


def differences(work: Work, addon: str) -> Iterator[str]:
    """Yield a message for each object in an add-on's manifest that differs from the object in the cluster."""
    for wanted in work.plan.addon(addon):
        found = _stored(work, wanted)
        if found and (difference := field_difference(wanted, found)):
            yield f"{wanted['kind']} {wanted['metadata']['name']} of {addon}.yaml: {difference[:200]}"


def field_difference(wanted: object, found: object, path: str = "") -> str | None:
    """Describe the first field of an applied object that differs in the stored object, or return None."""
    if isinstance(wanted, Mapping) and isinstance(found, Mapping):
        whys = (field_difference(value, found.get(key), f"{path}.{key}") for key, value in wanted.items())
        return next((why for why in whys if why), None)
    if isinstance(wanted, list) and isinstance(found, list) and len(wanted) == len(found):
        whys = (field_difference(a, b, f"{path}[]") for a, b in zip(wanted, found, strict=True))
        return next((why for why in whys if why), None)
    if wanted == [] and found is None:  # the API omits an empty list
        return None
    return None if wanted == found else f"{path.lstrip('.')} is {found!r}, must be {wanted!r}"
