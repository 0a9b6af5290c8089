"""Each flag of the metrics server reaches the code that uses it. See `tests/support/wiring.py`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from componentbase import secureport, tlsutil
from kubeclient.leaderelection import LeaderElector
from kubeclient.rest import RestClient
from metricsserver import app
from metricsserver.scraper import Kubelets, Scraper, address_of
from tests.support import wiring, wiringrows
from tests.support.wiring import (
    Place,
    Start,
    Stub,
    called,
    passed_to,
    read_by,
    running,
    runs_forever,
    tasks_named,
)

pytestmark = pytest.mark.medium

# The node has no address, so nothing is scraped.
OBJECTS = {
    f"/api/v1/namespaces/kube-system/configmaps/{app.AUTHENTICATION}": {
        "metadata": {"name": app.AUTHENTICATION}
    },
    "/api/v1/nodes/worker-0": {"metadata": {"name": "worker-0"}},
}


def alone(place: Place) -> Start:
    client = {
        f"--kubelet-certificate-authority={place.pem('etcd-ca')}": ("ca", place.pem("etcd-ca").read_bytes()),
        f"--kubelet-client-certificate={place.pem('admin')}": ("cert", place.pem("admin").read_bytes()),
        f"--kubelet-client-key={place.pem('admin-key')}": ("key", place.pem("admin-key").read_bytes()),
    }
    rows = [
        *passed_to(RestClient, {f"--kubeconfig={place.kubeconfig()}": ("target.server", place.server)}),
        *wiringrows.secure_port_rows(place),
        *wiringrows.logging_rows(),
        *running(Scraper, {"--metric-resolution=77s": read_by(Scraper.run, "self._store.resolution")}),
        *passed_to(Kubelets, {"--kubelet-request-timeout=7s": "timeout"}),
        *passed_to(tlsutil.client_context, client),
        *passed_to(
            address_of,
            {"--kubelet-port=1234": "port", "--kubelet-preferred-address-types=ExternalIP": "preferred"},
        ),
    ]
    return Start(rows, objects=OBJECTS)


def with_election(place: Place) -> Start:
    """A leader must publish an address that is not on loopback. So this start opens no port."""
    rows = [
        called("--leader-elect=true", LeaderElector.run),
        *wiringrows.election_rows(),
        tasks_named("secure-port informer/nodes informer/pods endpoint scraper"),
        *passed_to(address_of, {"--kubelet-use-node-status-port=true": ("port", None)}),
        *passed_to(tlsutil.client_context, {"--kubelet-insecure-tls=true": "insecure"}),
    ]
    others = [f"--kubeconfig={place.kubeconfig()}", "--bind-address=192.0.2.1"]
    return Start(rows, others, [Stub(secureport, "serve", runs_forever)], OBJECTS)


STARTS = (alone, with_election)


@pytest.mark.parametrize("start", STARTS)
def test_flags_reach_the_code_that_uses_them(start: Callable[[Place], Start], short_path: Path) -> None:
    place = Place(short_path)
    wiring.check(app.main, app.declare_flags(), place, start(place))


def test_every_flag_has_a_row(tmp_path: Path) -> None:
    place = Place(tmp_path)
    assert not wiring.unchecked(
        app.declare_flags(), [start(place) for start in STARTS], wiringrows.ONLY_LEASES
    )
