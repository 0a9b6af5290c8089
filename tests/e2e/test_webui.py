"""The web page in a browser, with real containers: the terminal, logs, metrics, and the add-on."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator

import pytest

from tests.e2e.cluster import Cluster
from tests.e2e.manifests import manifest, pod_spec
from tests.hardway.console.webdriver import ENTER, chromium
from tests.webui.driving import CONTROL, F6, INSERT, SHIFT, Page, relay
from tests.webui.gate import Gate

pytestmark = pytest.mark.needs("chromedriver")
NAMESPACE = "webui"
SCREEN = ".xterm-rows"


@pytest.fixture(scope="module")
def gate(cluster: Cluster) -> Iterator[Gate]:
    with Gate(cluster.kubectl("config", "view", "-o", "jsonpath={.clusters[0].cluster.server}")) as made:
        yield made


@pytest.fixture(scope="module")
def page(cluster: Cluster, gate: Gate, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Page]:
    cluster.kubectl("create", "namespace", NAMESPACE)
    limits = {"resources": {"limits": {"memory": "64Mi"}}}
    for name, spec in {
        "shell": pod_spec(container=limits),
        "crash": pod_spec("printf 'fatal: no database'; exit 1"),
        "busy": pod_spec(),
    }.items():
        cluster.kubectl("-n", NAMESPACE, "create", "-f", "-", stdin=manifest("v1", "Pod", name, spec=spec))
    cluster.kubectl(
        "-n", NAMESPACE, "wait", "--for=condition=Ready", "pod/shell", "pod/busy", "--timeout=100s"
    )
    with (
        relay(gate.kubeconfig(cluster.kubeconfig, tmp_path_factory.mktemp("page"))) as address,
        chromium() as browser,
    ):
        made = Page(browser, address)
        yield made
        assert made.faults() == []
    cluster.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


def open_shell(page: Page) -> None:
    page.open(f"#/object/pods/{NAMESPACE}/shell?tab=terminal")
    page.shows("#", within=SCREEN)


def test_the_prompt_returns_after_a_flood(page: Page) -> None:
    open_shell(page)
    page.press(f"seq 1 50000; yes{ENTER}")
    page.shows("y\ny\ny", within=SCREEN)
    page.press("c", holding=CONTROL)
    page.press(f"echo $((6 * 7))x{ENTER}")
    page.shows("42x", within=SCREEN)


def test_the_backlog_of_a_slow_terminal_is_limited_and_keeps_the_history(page: Page) -> None:
    script = """return import("./terminal/backlog.js").then(({ Backlog }) => {
        const [written, waiting] = [[], []];
        const write = (bytes, done) => { written.push(new TextDecoder().decode(bytes)); waiting.push(done); };
        const backlog = new Backlog(write, 5000);
        const chunk = (number) => new TextEncoder().encode(`${number}\\n`.repeat(1000));
        for (let number = 0; number < 5000; number++) backlog.add(chunk(number));
        while (waiting.length) waiting.shift()();
        return [written.join("").length, written.slice(-5).map((text) => parseInt(text))];
    })"""
    page.open()
    size, last = page.browser.run(script)
    assert size < 400_000 and last == [4995, 4996, 4997, 4998, 4999]


@pytest.mark.parametrize(
    ("key", "holding"), [("v", CONTROL), (INSERT, SHIFT)], ids=["Ctrl+V", "Shift+Insert"]
)
def test_pasting(page: Page, key: str, holding: str) -> None:
    open_shell(page)
    page.press(F6)
    page.press("a", holding=CONTROL)
    page.press(f"echo $(({ord(key)} + 1))x")
    page.press("ac", holding=CONTROL)
    page.click(".xterm-screen")
    page.press(key, holding=holding)
    page.shows(f"echo $(({ord(key)} + 1))x", within=SCREEN)
    page.press(ENTER)
    page.shows(f"{ord(key) + 1}x", within=SCREEN)


def test_quotes_the_size_and_a_lost_connection(page: Page, gate: Gate) -> None:
    open_shell(page)
    page.press(f"stty size{ENTER}")
    page.shows(f"\n{len(page.browser.all(f'{SCREEN} > div'))} ", within=SCREEN)
    with gate.down():
        page.shows("The connection was lost.", within="#session")
    page.lists(".outdated", [])
    page.fill("[name=command]", f"sh -c 'echo \"one two\" | wc -w; exit 3'{ENTER}")
    page.shows("2", within=SCREEN)
    page.shows("The command has failed", "3", within="#session")


def test_a_last_line_without_a_line_break_is_shown(page: Page) -> None:
    text = "fatal: no database"
    page.open(f"#/object/pods/{NAMESPACE}/crash?tab=logs")
    page.shows(text, within=".log")
    page.click(".tabs a", "State")
    page.shows("Last lines of c", text, within=".cause")


def test_metrics_have_a_row_each_and_a_chart(page: Page, cluster: Cluster) -> None:
    page.open("#/list/nodes.metrics.k8s.io")
    page.lists("tbody a", sorted(node["metadata"]["name"] for node in cluster.get("nodes")["items"]))
    page.go(f"#/list/pods.metrics.k8s.io?ns={NAMESPACE}")
    page.shows("busy", "shell", within="tbody")
    page.go(f"#/object/pods/{NAMESPACE}/shell")
    page.shows("CPU", "Mi of 64Mi", within=".charts")


def test_the_add_on_serves_the_page_with_its_libraries(page: Page, cluster: Cluster) -> None:
    cluster.kubectl("-n", "kube-system", "rollout", "status", "deployment/webui")
    command = ["kubectl", f"--kubeconfig={cluster.kubeconfig}", "proxy", "--port=0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as proxy:
        try:
            assert proxy.stdout is not None
            [address] = re.findall(r"127\S+", proxy.stdout.readline())
            add_on = Page(
                page.browser, f"http://{address}/api/v1/namespaces/kube-system/services/webui/proxy/"
            )
            add_on.open(f"#/object/pods/{NAMESPACE}/shell")
            add_on.shows("The API shows no fault")
            add_on.click(".tabs a", "YAML")
            add_on.retype("  name: shell\n", "  name: shell\n  labels: {through: proxy}\n")
            add_on.submit()
            add_on.shows("Saved.")
            add_on.click(".tabs a", "Terminal")
            add_on.shows("not allowed to open a terminal")
        finally:
            proxy.terminate()
    assert cluster.get("-n", NAMESPACE, "pod", "shell")["metadata"]["labels"] == {"through": "proxy"}
