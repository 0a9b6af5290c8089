"""The web page in a browser, with real containers: the terminal, logs, metrics, and the add-on."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator

import pytest

from tests.e2e.cluster import Cluster
from tests.e2e.manifests import FOREVER, manifest, pod_spec, workload
from tests.hardway.console.webdriver import ENTER, chromium
from tests.webui.driving import CONTROL, F6, INSERT, SHIFT, SLOW_CPU, Page, relay
from tests.webui.gate import Gate

pytestmark = pytest.mark.needs("chromedriver")
NAMESPACE = "webui"
SCREEN = ".xterm-rows"
LONG_LINE = 1_300_000  # more than the page shows of a line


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
        "busy": pod_spec(rf"printf '\377\376\n'; head -c {LONG_LINE} /dev/zero | tr '\0' x; echo; {FOREVER}"),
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


def in_shell(cluster: Cluster, script: str) -> str:
    return cluster.kubectl("-n", NAMESPACE, "exec", "shell", "--", "sh", "-c", script)


def open_shell(page: Page) -> None:
    page.open(f"#/object/pods/{NAMESPACE}/shell?tab=terminal")
    page.shows("#", within=SCREEN)


@pytest.mark.parametrize("slowness", [1, SLOW_CPU])
def test_the_prompt_returns_after_a_flood(page: Page, slowness: int) -> None:
    """`python -m bench page` measures how long that takes."""
    open_shell(page)
    with page.browser.slowed(slowness):
        page.press(f"seq 1 50000; yes{ENTER}")
        page.shows("y\ny\ny", within=SCREEN)
        page.press("c", holding=CONTROL)
        page.press(f"echo $((6 * 7))x{ENTER}")
        page.shows("42x", within=SCREEN)


@pytest.mark.parametrize("way", ["another page", "closed tab"])
def test_a_shell_survives_the_other_tabs_and_ends_when_its_page_is_left(
    page: Page, cluster: Cluster, way: str
) -> None:
    open_shell(page)
    page.press(f"echo $$ >/tmp/pid; WORD=kept{ENTER}")
    for tab, text in (("State", "Details"), ("Logs", "Save as file"), ("Terminal", "WORD=kept")):
        page.click(".tabs a", tab)
        page.shows(text)
    page.click(".xterm-screen")
    page.press(f"echo still $WORD; sleep 777{ENTER}touch /tmp/unfinished")
    page.shows("still kept", "unfinished", within=SCREEN)
    page.click("h1 a") if way == "another page" else page.browser.open("about:blank")
    alive = "if [ -e /proc/$(cat /tmp/pid) ] || ps | grep -q 'slee[p] 777'; then echo alive; fi"
    page.until("the end of the shell", lambda: not in_shell(cluster, alive).strip())
    assert "unfinished" not in in_shell(cluster, "ls /tmp")


def test_a_saved_log_has_the_bytes_of_the_container(page: Page) -> None:
    page.open(f"#/object/pods/{NAMESPACE}/busy?tab=logs")
    page.shows("2 lines")
    assert page.download("Save as file") == b"\xff\xfe\n" + b"x" * LONG_LINE + b"\n"


def test_the_backlog_of_a_slow_terminal_is_limited_and_keeps_the_history(page: Page) -> None:
    script = """return import("./terminal/backlog.js").then(({ Backlog }) => {
        const written = [];
        const write = (chunks) => written.push(...chunks.map((bytes) => new TextDecoder().decode(bytes)));
        const backlog = new Backlog(write, 5000);
        const chunk = (number) => new TextEncoder().encode(`${number}\\n`.repeat(1000));
        for (let number = 0; number < 5000; number++) backlog.add(chunk(number));
        for (let batch = 0; batch < 5000; batch++) backlog.finished();
        return [written.join("").length, written.slice(-5).map((text) => parseInt(text))];
    })"""
    page.open()
    size, last = page.browser.run(script)
    assert size < 50_000 and last == [4995, 4996, 4997, 4998, 4999]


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


def test_a_missing_config_map_leads_to_the_editor(page: Page, cluster: Cluster) -> None:
    mounts = {"volumeMounts": [{"name": "settings", "mountPath": "/settings"}]}
    volumes = [{"name": "settings", "configMap": {"name": "absent"}}]
    shop = workload("Deployment", "shop", pod={"container": mounts, "volumes": volumes})
    cluster.kubectl("-n", NAMESPACE, "create", "-f", "-", stdin=shop)
    page.open(f"#/object/deployments.apps/{NAMESPACE}/shop")
    page.shows("Create the ConfigMap absent", within=".cause")
    page.click(".cause a", "Edit Deployment shop")
    page.until("the cursor on the volumes", lambda: page.selection() == "volumes:")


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
            asked = page.browser.run("return performance.getEntriesByType('resource').map(({name}) => name)")
            questions = [url for url in asked if url.endswith(("/proxy/manifests", "/proxy/why"))]
            assert questions and all("/services/https:" in url for url in questions), questions
            add_on.click(".tabs a", "Terminal")
            add_on.shows("not allowed to open a terminal")
        finally:
            proxy.terminate()
    assert cluster.get("-n", NAMESPACE, "pod", "shell")["metadata"]["labels"] == {"through": "proxy"}
