"""The console's page in a browser, with the real server and fake observations."""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Callable, Iterator
from dataclasses import asdict
from pathlib import Path

import pytest

from deploy.bringup import clusters
from deploy.plan import sizes
from deploy.plan.units import TRACE_COLLECTOR
from deploy.tracecollector.spans import Span
from hardway.chaos import active
from hardway.chaos.catalogue import FAULTS
from tests.hardway.console import contrast
from tests.hardway.console.stage import FILE, LAB, Stage, event, member, node, pod, silent
from tests.hardway.console.webdriver import ENTER, TAB, Browser, chromium
from tests.support.fakehost import FakeHost
from tests.webui.driving import Page

pytestmark = [
    pytest.mark.slow,
    pytest.mark.ci,
    pytest.mark.needs("chromedriver"),
    pytest.mark.timeout(180),
]
BOXES = "return [...document.querySelectorAll(arguments[0])].map((each) => each.getBoundingClientRect())"
FOCUSED = "return document.activeElement.textContent"
OFFERED = "#target option:enabled"
TRACE = "ab" * 16


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with chromium() as made:
        yield made


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[Stage]:
    with Stage(tmp_path) as made:
        yield made


@pytest.fixture
def page(browser: Browser, stage: Stage) -> Iterator[Page]:
    made = Page(browser, f"http://127.0.0.1:{stage.port}/")
    made.open()
    made.shows("Kill the leader", within="#members")
    yield made
    faults = made.faults()
    browser.open("about:blank")
    assert faults == []


def bars(page: Page) -> list[tuple[str, str]]:
    """Return the text and the duration of each bar, oldest first."""
    script = """
        const rows = [...document.querySelectorAll("#bars tbody tr")];
        return rows.map((row) => [...row.cells].map((cell) => cell.textContent))"""
    return [(text, duration) for _, _, text, duration in reversed(page.browser.run(script))]


def pause(stage: Stage, host: str) -> None:
    """Let /proc on a host show that a signal has stopped all its daemons."""
    for unit in stage.hosts[host].statuses.values():
        (process := stage.hosts[host].root / f"proc/{unit.pid}").mkdir(parents=True)
        (process / "stat").write_text(f"{unit.pid} (a) S) T 1")
    stage.call(stage.sources.look_at_hosts)


def test_a_fault_shows_its_progress_and_a_second_click_does_nothing(stage: Stage, page: Page) -> None:
    page.browser.choose("#fault", "corrupt-wal")
    page.fill("#duration", "10")
    stage.faults.may_finish.clear()
    page.double_click("#break button")
    page.shows("Breaking…", within="#break")
    page.press(ENTER)
    stage.faults.may_finish.set()
    page.shows("corrupt-wal controller-0/etcdlite", within="#active")
    page.lacks("Breaking…", within="#break")
    second_click = (
        "arguments[0].dispatchEvent(new MouseEvent('click', {detail: 2, bubbles: true, cancelable: true}))"
    )
    page.browser.run(second_click, page.find("#break button"))  # as if the first click had ended at once
    page.click("#active button")
    page.shows("No fault is active.", within="main")
    assert stage.faults.injected == [("corrupt-wal", "controller-0/etcdlite", 10, {})]


def test_the_advice_for_a_lost_quorum_names_undo_and_the_cluster(stage: Stage, page: Page) -> None:
    for number in (0, 1):
        page.click(f'[data-member="controller-{number}"] button', "for 30 s")
        page.shows(f"kill controller-{number}/etcdlite", within="#active")
        stage.hosts[f"controller-{number}"].stop_unit("etcdlite")
    assert stage.faults.injected == [("kill", f"controller-{number}/etcdlite", 30, {}) for number in (0, 1)]
    stage.call(stage.sources.look_at_hosts)
    place = "return document.getElementById('members').offsetTop - document.getElementById('fault').offsetTop"
    before = page.browser.run(place)
    stage.observe(1, silent(0), silent(1), member(2, leader=None))
    page.shows("etcd has no quorum", "Undo button", within="#quorum")
    assert page.browser.run(place) == before  # no button has moved under the pointer
    commands = page.browser.all("#quorum code")
    assert "hardway --name mine start controller-1 etcdlite" in commands
    assert all(each.startswith("hardway --name mine ") for each in commands)
    assert "`" not in page.text("main")


def test_unknown_conditions_are_no_pressure_and_pods_have_their_state_in_words(
    stage: Stage, page: Page
) -> None:
    nodes = [node("worker-0", "Unknown", "Unknown"), node("worker-1", pressure="True")]
    crashing = [{"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "restartCount": 2}]
    pods = [
        pod("a", "worker-0"),
        pod("b", "worker-1"),
        pod("c", "worker-1", "False", containerStatuses=crashing),
    ]
    stage.call(stage.sources.show_objects, nodes, pods, [])
    page.lists("#nodes .state", ["NotReady", "Ready, DiskPressure, MemoryPressure, PIDPressure"])
    page.lists("#nodes .chip", ["a: last reported as Ready", "b: Ready", "c: CrashLoopBackOff, 2 restarts"])
    page.lists("#nodes .chip.good", ["b: Ready"])


def test_an_outage_is_a_gap_in_the_curve_and_a_filled_bar(stage: Stage, page: Page) -> None:
    stage.observe(1, member(0, leader=0))
    stage.observe(1, member(0, leader=0, revision=14))
    stage.observe(1, silent(0), member(1, leader=None), member(2, leader=None))
    stage.observe(28, member(1, leader=1, term=2, revision=41))
    stage.observe(1, member(1, leader=1, term=2, revision=42))
    page.until("the end of the outage", lambda: ("no leader", "28.0 s") in bars(page))
    curve = "return document.getElementById('rate').getAttribute('d')"
    page.until("two lines", lambda: page.browser.run(curve).count("M") == 2)
    lines = re.findall(r"[ML]([\d.]+),[\d.]+H([\d.]+)", page.browser.run(curve))
    assert [round((float(end) - float(start)) * 1.8) for start, end in lines] == [1, 1]  # seconds
    fills = """
        const spans = [...document.querySelectorAll("[data-lane=leader] .span")];
        return spans.map((each) => getComputedStyle(each).backgroundColor)"""
    before, during, after = page.browser.run(fills)
    assert before == after != during


def test_requests_that_hang_do_not_prolong_an_outage(stage: Stage, page: Page) -> None:
    start = stage.now
    stage.observe(1.5, member(1, leader=1, term=2), member(2, leader=1, term=2))
    page.shows("former leader", within='[data-member="controller-0"]')
    stage.call(stage.sources.show_probe, start + 0.1, "timed out")
    stage.call(stage.sources.show_probe, start + 1.4, "")
    stage.observe(2, silent(0))
    stage.call(stage.sources.show_probe, start + 1, "timed out")
    stage.observe(1)
    page.until("the silent member", lambda: ("controller-0 silent", "ongoing") in bars(page))
    assert [each for each in bars(page) if each[0] in ("API unavailable", "no leader")] == [
        ("API unavailable", "1.4 s")
    ]
    assert page.text("#connection") == "API ready"


def test_paused_and_crashing_daemons_are_not_green(stage: Stage, page: Page) -> None:
    stage.hosts["worker-1"].change("kubelet", failures=3, restarts=3, seconds=1)
    pause(stage, "worker-0")
    page.lists('#hosts [data-tone="bad"] strong', ["worker-0", "worker-1"])
    page.lists(
        '[data-host="worker-0"] .bad', [f"{name}: paused" for name in stage.hosts["worker-0"].statuses]
    )
    page.lists('[data-host="worker-1"] .bad', ["kubelet: restarting, 3 restarts"])


def test_after_down_nothing_is_shown_as_healthy_and_no_internals_appear(stage: Stage, page: Page) -> None:
    for host in stage.hosts.values():
        host.go_down()
    stage.call(stage.sources.look_at_hosts)
    stage.call(stage.sources.show_probe, stage.now, "ConnectionRefusedError: [Errno 111] Connection refused")
    errors = (
        "the network namespace /nonexistent does not exist",
        "_ssl.c:975: The handshake operation timed out",
        "[Errno 111] Connection refused",
    )
    stage.observe(1, *(silent(number, error) for number, error in enumerate(errors)))
    page.lists("#members .legend", ["the cluster is down", "it does not respond", "it refuses connections"])
    page.lists("#nodes .state", ["unknown, last reported as Ready"])
    page.shows("Outdated", "it refuses connections", within='[aria-label="Nodes and pods"]')
    assert page.browser.all('.good, [data-tone="good"]') == []
    assert re.findall(r"Errno|_ssl|Error|nonexistent|`", page.text("body")) == []


def test_a_refusal_is_shown_as_it_is(stage: Stage, page: Page) -> None:
    stage.faults.refusal = "[Errno 2] <b>no</b> log; see `hardway logs controller-0 etcd`"
    page.click("#break button")
    page.lists('[aria-label="Break it"] .problem', ["<b>no</b> log; see hardway logs controller-0 etcd"])


def test_traces_appear_once_the_advice_has_been_followed(stage: Stage, page: Page) -> None:
    traces = '[aria-label="Traces"]'
    page.lists(f"{traces} code", ["hardway --name mine down", "hardway --name mine up --tracing"])
    stage.apply({**clusters.read(FILE), "tracing": True})
    page.shows("There is no trace yet", within=traces)
    span = Span(
        trace=TRACE,
        id="1" * 16,
        parent="",
        name="POST",
        daemon="apiserver",
        host="controller-0",
        start=stage.now,
        seconds=0.25,
        is_request=True,
        error="",
        attributes={},
    )
    (log := stage.state.log("controller-0", TRACE_COLLECTOR)).parent.mkdir(parents=True)
    log.write_text(f"{span.to_line()}\n")
    page.shows(f"Trace {TRACE} took 250.0 ms.", within=traces)
    page.click("#spans button")
    page.lists("#spans td:first-child", ["apiserver"] * 2)


def test_the_page_recovers_when_the_console_returns(stage: Stage, page: Page) -> None:
    page.browser.choose("#fault", "delay")
    page.fill("[name=ms]", "7")
    stage.call(stage.stop)
    page.shows("Outdated", "The console does not respond.", within="main > .notice")
    page.click("#break button")
    page.shows("The console does not respond.", within='[aria-label="Break it"]')
    stage.call(stage.start)
    page.lacks("does not respond", "Outdated", "Not connected", within="body")
    assert page.value("[name=ms]") == "7"


def test_the_form_offers_every_fault_and_only_its_targets(stage: Stage, page: Page) -> None:
    page.lists("#fault option", list(FAULTS))
    page.browser.choose("#fault", "torn-wal")
    page.lists("#target option", [f"controller-{number}/etcdlite" for number in range(3)])
    page.browser.choose("#fault", "clock")
    page.shows("Duration in seconds", "How far the clock is ahead", within="#break")
    page.browser.choose("#fault", "sleep")
    page.lists("#target option", ["all"])
    page.click("#break button")
    page.shows("sleep all", within="#active")
    assert stage.faults.injected == [("sleep", "all", 30, {})]


def test_a_host_that_is_off_is_a_target_only_for_power_on(stage: Stage, page: Page) -> None:
    others = [host.name for host in LAB.hosts if host.name != "controller-1"]
    page.browser.choose("#fault", "power-on")
    page.shows("No host is off.", within="#unavailable")
    page.browser.choose("#fault", "power-off")
    page.browser.choose("#target", "controller-1")
    page.click("#break button")
    page.shows("power-off controller-1", within="#active")
    stage.hosts["controller-1"].go_down()
    stage.look()
    page.lists(OFFERED, others)
    page.shows("The fault was injected into controller-1.", within="#unavailable")
    assert (page.value("#target"), page.browser.run(FOCUSED)) == ("controller-1", "Break")
    page.press(ENTER)  # which must not break the next host in the list
    page.click('[data-member="controller-1"] [aria-disabled=true]')
    page.browser.choose("#fault", "torn-wal")
    page.lists(OFFERED, ["controller-0/etcdlite", "controller-2/etcdlite"])
    stage.hosts["controller-0"].go_down()
    stage.look()
    page.shows("controller-0/etcdlite is not a target", within="#unavailable")
    page.browser.choose("#fault", "power-on")
    page.lists(OFFERED, ["controller-0", "controller-1"])
    page.browser.choose("#target", "controller-1")
    page.click("#break button")
    page.until("the second fault", lambda: len(stage.faults.injected) > 1)
    assert stage.faults.injected == [
        ("power-off", "controller-1", 30, {}),
        ("power-on", "controller-1", 0, {}),
    ]


def test_the_page_follows_a_worker_that_is_added_and_removed(stage: Stage, page: Page) -> None:
    names = [host.name for host in LAB.hosts]
    stage.hosts["late"] = FakeHost("late", stage.state.root.with_name("late"), ["kubelet"])
    page.browser.choose("#fault", "delay")
    stage.apply(sizes.with_host(clusters.read(FILE), "worker", "late"))
    page.lists('[data-host="late"] .chip', ["kubelet: running"])
    page.browser.choose("#target", "late")
    stage.apply(clusters.read(FILE))
    page.lists("#hosts strong", names)
    page.lists(OFFERED, names)


def test_a_sleeping_cluster_has_not_lost_its_leader(stage: Stage, page: Page) -> None:
    for number in range(3):  # the requests time out one after the other, and the leader's is the first
        stage.observe(0.2, silent(number))
    stage.observe(10)
    for number in reversed(range(3)):
        stage.observe(0.2, member(number, leader=0))
    page.until("the leader's return", lambda: bars(page)[-1] == ("controller-0 leads term 1", "ongoing"))
    assert "no leader" not in [text for text, _ in bars(page)]


def test_the_keyboard_focus_is_never_lost(stage: Stage, page: Page) -> None:
    page.browser.run("document.querySelector('#bars summary').focus()")
    page.press(TAB)
    assert page.browser.run(FOCUSED) == "Kill the leader for 30 s"
    page.press(ENTER)
    page.shows("kill controller-0/etcdlite", within="#active")
    stage.observe(1, silent(0), member(1, leader=1, term=2))
    page.shows("controller-1 is the leader", within="#announcer")
    page.until("the same button", lambda: page.browser.run(FOCUSED) == "Kill for 30 s")
    page.press(TAB * 7)
    assert page.browser.run(FOCUSED) == "Undo"
    page.press(ENTER)
    page.until("the focus on the list", lambda: page.browser.run(FOCUSED) == "Active faults")


def test_the_events_of_one_second_are_in_order(stage: Stage, page: Page) -> None:
    events = [event("b", 10, "Pulled"), event("c", 9, "Scheduled"), event("a", 11, "Started")]
    stage.call(stage.sources.show_objects, [], [], events)
    page.lists("#events td:last-child", ["Started", "Pulled", "Scheduled"])


def test_a_troubled_cluster_is_readable_in_both_themes_and_on_a_phone(stage: Stage, page: Page) -> None:
    for target in ("worker-0", "controller-0/etcdlite", "controller-1/etcdlite"):
        stage.faults.inject("pause", target, 300, {})
        stage.call(stage.sources.look_at_faults)
        stage.observe(20)
    pause(stage, "worker-0")
    stage.call(
        stage.sources.show_objects,
        [node("worker-0")],
        [pod("x" * 63, "worker-0")],
        [event("a", 1, "y" * 200)],
    )
    stage.observe(1, silent(0), silent(1), member(2, leader=None))
    stage.observe(40)
    page.shows("no leader", within="#timeline")
    page.browser.choose("#fault", "partition")
    assert contrast.problems(page.browser) == []
    boxes = page.browser.run(BOXES, '[data-lane="faults"] .span')
    assert len(boxes) == 3 and all(one["bottom"] <= other["top"] for one, other in itertools.pairwise(boxes))
    with page.browser.phone(320):
        page.click("#bars summary")
        assert page.browser.overflow() <= 0


@pytest.fixture
def record(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Records a fault of 100 s ago as another process does. The console lists and undoes these records."""
    cluster = stage.faults.real.cluster
    for name in ("forget_repaired", "ensure_watchdog"):  # nothing is really broken
        monkeypatch.setattr(active, name, lambda _: None)
    for name in ("active", "undo"):
        monkeypatch.setattr(stage.faults, name, getattr(stage.faults.real, name))

    def write(identifier: str, fault: str, target: str, **values: str) -> None:
        made = active.Record(identifier, fault, (target,), values, stage.now - 100, None, 0, 0)
        active.folder(cluster).mkdir(parents=True, exist_ok=True)
        (active.folder(cluster) / f"{identifier}.json").write_text(json.dumps(asdict(made)))
        stage.call(stage.sources.look_at_faults)
        stage.observe(0)

    return write


def test_faults_of_another_process_have_their_settings_and_their_start(
    page: Page, record: Callable[..., None]
) -> None:
    record("a-0", "small-disk", "controller-1/etcdlite")  # it is left for a moment when disk-full has ended
    for peer in ("worker-0", "worker-1"):
        record(peer[-1], "partition", "controller-0", **{"from": peer})
    texts = [f"partition controller-0 from=worker-{number}" for number in range(2)]
    page.shows(*texts, within="#active")
    page.lists("[data-lane=faults] .span", texts)
    widths = (
        "return [...document.querySelectorAll('[data-lane=faults] .span')].map((each) => each.style.width)"
    )
    assert [round(float(each[:-1]) * 1.8) for each in page.browser.run(widths)] == [100, 100]  # seconds


def test_during_sleep_pods_are_frozen_and_a_refused_undo_changes_nothing(
    stage: Stage, page: Page, record: Callable[..., None]
) -> None:
    record("a", "pause", "worker-0/kubelet")
    record("b", "sleep", "worker-0")
    before = active.recorded(stage.faults.real.cluster)
    page.click("#undo-a")
    page.shows("no other fault can begin or end", within="#active")
    assert active.recorded(stage.faults.real.cluster) == before
    stage.observe(1, *map(silent, range(3)))
    page.shows("has frozen the whole cluster, including its pods", within="#quorum")
