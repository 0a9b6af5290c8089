"""The web page in Chromium under load: a flood in the terminal, a long log, and a long list.

    python -m bench page

Each time runs from the user's action until the page shows the result, including the driver's delay.
"""

from __future__ import annotations

import json
import os
import pty
import select
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from bench.cluster import running
from bench.harness.load import Row, heading, show
from deploy import ROOT
from tests.e2e.manifests import FOREVER, manifest, pod_spec
from tests.hardway.console.webdriver import ENTER, chromium
from tests.webui.driving import CONTROL, SLOW_CPU, Page, relay

NAMESPACE = "bench-page"
LINES = 200_000
OBJECTS = 5000
FLOOD_SECONDS = 2
SCREEN = ".xterm-rows"
Kubectl = Callable[..., object]


def _measure(
    name: str, act: Callable[[], object], wait: Callable[[], object], target: float | None = None
) -> None:
    began = time.perf_counter()
    act()
    wait()
    show(Row(name, 1000 * (time.perf_counter() - began), "ms", target, more=False))


def _flood_of_kubectl(kubeconfig: Path) -> float:
    """Return the milliseconds from Ctrl-C to the prompt in `kubectl exec -it`, without drawing."""
    master, slave = pty.openpty()

    def read_until(is_done: Callable[[bytes], bool]) -> None:
        tail = b""
        while not is_done(tail):
            if not select.select([master], [], [], running.TIMEOUT)[0]:
                raise TimeoutError("kubectl has printed no prompt")
            tail = (tail + os.read(master, 1 << 16))[-100:]

    command = ["kubectl", f"--kubeconfig={kubeconfig}", "-n", NAMESPACE, "exec", "-it", "talker", "--", "sh"]
    with subprocess.Popen(command, stdin=slave, stdout=slave, stderr=slave) as process:
        try:
            read_until(lambda tail: b"#" in tail)
            os.write(master, b"yes\r")
            end = time.perf_counter() + FLOOD_SECONDS
            read_until(lambda _: time.perf_counter() > end)
            os.write(master, b"\x03")
            read_until(lambda tail: b"#" in tail)
            return 1000 * (time.perf_counter() - end)
        finally:
            process.kill()
            os.close(master)
            os.close(slave)


def _terminal(page: Page, kubeconfig: Path) -> None:
    of_kubectl = _flood_of_kubectl(kubeconfig)
    show(Row(f"kubectl's prompt after {FLOOD_SECONDS} s of `yes` and Ctrl-C", of_kubectl, "ms", more=False))
    for name, slowness in (("the page's prompt", 1), ("the same with a sixth of the CPU", SLOW_CPU)):
        page.open(f"#/object/pods/{NAMESPACE}/talker?tab=terminal")
        page.shows("#", within=SCREEN)
        with page.browser.slowed(slowness):
            page.press(f"yes{ENTER}")
            time.sleep(FLOOD_SECONDS)
            _measure(
                name,
                lambda: page.press("c", holding=CONTROL),
                lambda: page.until("the prompt", lambda: page.text(SCREEN).rstrip().endswith("#")),
                max(2000, 3 * of_kubectl),
            )
    _measure(
        "a typed letter after that", lambda: page.press("Z"), lambda: page.shows("Z", within=SCREEN), 200
    )


def _log(page: Page) -> None:
    route = f"#/object/pods/{NAMESPACE}/talker?tab=logs"
    _measure(f"load a log of {LINES:,} lines", lambda: page.go(route), lambda: page.shows(f"{LINES:,} lines"))
    _measure(
        "scroll to its first line",
        lambda: page.with_editor("view.scrollDOM.scrollTop = 0"),
        lambda: page.shows("line 1\n"),
        500,
    )
    page.fill("#filter", "line 12345")
    _measure(
        "filter it by one more letter",
        lambda: page.press("6"),
        lambda: page.shows(f"1 of {LINES:,} lines."),
        500,
    )


def _list(page: Page, kubectl: Kubectl) -> None:
    items = [json.loads(manifest("v1", "Secret", f"s{number:04}")) for number in range(OBJECTS)]
    kubectl(
        "create",
        "--validate=false",
        "-f",
        "-",
        given=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}),
    )
    route = f"#/list/secrets?ns={NAMESPACE}"
    _measure(
        f"load a list of {OBJECTS:,} objects",
        lambda: page.go(route),
        lambda: page.shows(f"{OBJECTS:,} objects", within="#count"),
    )
    page.click("th button", "Name")
    _measure(
        "sort it", lambda: page.click("th button", "Name"), lambda: page.shows("s4999", within="tbody a"), 500
    )
    page.click("#filter")
    _measure(
        "filter it, with a pause of 200 ms for typing",
        lambda: page.press("s1234", pauses=[0]),
        lambda: page.lists("tbody a", ["s1234"]),
        700,
    )


def measure(kubeconfig: Path) -> None:
    """Measure the page on a running cluster, in a namespace that is deleted afterwards."""

    def kubectl(*words: str, given: str = "") -> None:
        command = ["kubectl", f"--kubeconfig={kubeconfig}", f"--namespace={NAMESPACE}", *words]
        subprocess.run(
            command, input=given, text=True, stdout=subprocess.DEVNULL, timeout=running.TIMEOUT, check=True
        )

    kubectl("create", "namespace", NAMESPACE)
    try:
        script = f"seq {LINES} | sed 's/^/line /'; {FOREVER}"
        kubectl("wait", "--for=create", "serviceaccount/default")
        kubectl("create", "-f", "-", given=manifest("v1", "Pod", "talker", spec=pod_spec(script)))
        kubectl("wait", "--for=condition=Ready", "--timeout=120s", "pod/talker")
        heading("the web page in Chromium")
        with relay(kubeconfig) as address, chromium() as browser:
            page = Page(browser, address)
            _terminal(page, kubeconfig)
            _log(page)
            _list(page, kubectl)
    finally:
        kubectl("delete", "--namespace=", f"namespace/{NAMESPACE}", "--wait=false")


def main() -> None:
    with running.temporary(ROOT, "bench-page") as cluster:
        cluster.hardway("up", "--controllers", "1", "--workers", "1")
        measure(cluster.kubeconfig)
