"""Each flag of the DNS server reaches the code that uses it. See `tests/support/wiring.py`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from clusterdns import app, server
from clusterdns.cache import Cache
from clusterdns.daemon import Daemon
from clusterdns.forward import Forwarder, upstreams_of
from clusterdns.pages import MetricsPage, Page, ReadyPage
from clusterdns.records import Records
from componentbase.http.server import serve
from kubeclient.rest import RestClient
from tests.support import wiring, wiringrows
from tests.support.ports import free_port
from tests.support.wiring import (
    Place,
    Row,
    Start,
    called,
    passed_to,
    read_by,
)

pytestmark = pytest.mark.medium


def page_row(flag: str, page: type) -> list[Row]:
    port = free_port()
    return passed_to(
        serve,
        {
            f"--{flag}=127.0.0.1:{port}": (
                lambda call: (type(call.app), call.host, call.port),
                (page, "127.0.0.1", port),
            )
        },
    )


def with_upstreams(place: Place) -> Start:
    port, upstream = free_port(), f"127.0.0.1:{free_port()}"
    rows = [
        *passed_to(
            server.serve,
            {f"--listen=127.0.0.1:{port}": (lambda call: (call.host, call.port), ("127.0.0.1", port))},
        ),
        *passed_to(RestClient, {f"--kubeconfig={place.kubeconfig()}": ("target.server", place.server)}),
        *passed_to(Records, {"--domain=lab.test": ("domain", "lab.test."), "--ttl=17": "ttl"}),
        *passed_to(upstreams_of, {f"--forward={upstream}": "sources"}),
        *passed_to(Forwarder, {"--max-concurrent=18": "options.max_concurrent"}),
        *passed_to(Cache, {"--cache-ttl=19": "max_ttl"}),
        *passed_to(Daemon, {"--lameduck=1ms": read_by(Daemon.be_lame_duck, "self._lameduck")}),
        *page_row("health-listen", Page),
        *page_row("ready-listen", ReadyPage),
        *page_row("metrics-listen", MetricsPage),
        called("", Forwarder.check_health),
        called("", Forwarder.probe_loop),
        wiringrows.verbosity(),
    ]
    return Start(rows)


def with_resolv_conf(place: Place) -> Start:
    file = place.file("resolv.conf", "search test\n")
    others = [f"--kubeconfig={place.kubeconfig()}", f"--listen=127.0.0.1:{free_port()}", "--lameduck=0"]
    no_pages = ["--health-listen=", "--ready-listen=", "--metrics-listen="]
    return Start(
        passed_to(upstreams_of, {f"--resolv-conf={file}": ("sources", [file])}), [*others, *no_pages]
    )


STARTS = (with_upstreams, with_resolv_conf)


@pytest.mark.parametrize("start", STARTS)
def test_flags_reach_the_code_that_uses_them(start: Callable[[Place], Start], short_path: Path) -> None:
    place = Place(short_path)
    wiring.check(app.main, app.declare_flags(), place, start(place))


def test_every_flag_has_a_row(tmp_path: Path) -> None:
    place = Place(tmp_path)
    assert not wiring.unchecked(app.declare_flags(), [start(place) for start in STARTS])
