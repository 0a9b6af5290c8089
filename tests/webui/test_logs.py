"""Logs and the terminal in a browser, with simulated pods. tests/e2e/test_webui.py has real containers."""

from __future__ import annotations

import json

import pytest

from hardway.testing import Namespace, eventually
from tests.hardway.console.webdriver import ENTER
from tests.webui.driving import CONTROL, Page
from tests.webui.gate import Gate
from tests.webui.objects import IMAGE, SECONDS, Object, kubectl, made, pod, running_pods, workload

pytestmark = [pytest.mark.slow, pytest.mark.needs("chromedriver", "kubectl"), pytest.mark.timeout(300)]
STARTED_AGAIN = "──── web/web has started again ────"


def shows_log(page: Page, text: str) -> None:
    page.until(f"the log {text[:100]!r}", lambda: page.document() == text)


@pytest.mark.ci
def test_the_whole_log_is_shown_searched_and_saved(page: Page, namespace: Namespace) -> None:
    text = ".\n" * 99 + "an ERROR <b>early</b>\n" + ".\n" * 49_899 + "the end\n"
    namespace.create(pod("web", logs=text))
    page.open(f"#/object/pods/{namespace.name}/web?tab=logs")
    page.shows("50,000 lines", "the end")
    shows_log(page, text)
    page.fill("#filter", "error")
    page.shows("1 of 50,000 lines", "an ERROR <b>early</b>")
    assert page.download("Save as file").decode() == kubectl(namespace, "logs", "web") == text


def test_carriage_returns_and_colours_hide_nothing(page: Page, namespace: Namespace) -> None:
    text = "10%\r90%\rdone\nwindows\r\n\x1b[1;32mINFO\x1b[0m [ok]\n\nü\u2028x\n"
    namespace.create(pod("web", logs=text))
    page.open(f"#/object/pods/{namespace.name}/web?tab=logs")
    shows_log(page, "10%\n90%\ndone\nwindows\nINFO [ok]\n\nü\u2028x\n")
    assert page.download("Save as file").decode() == text.replace("\r\n", "\n")  # by the runtime


def test_a_container_that_waits_for_its_restart_has_its_last_log(page: Page, namespace: Namespace) -> None:
    crashing = namespace.create(pod("web", logs="fatal: no database\n", exit="1"))
    namespace.wait_for(crashing, lambda found: "CrashLoopBackOff" in json.dumps(found["status"]))
    page.open(f"#/object/pods/{namespace.name}/web?tab=logs")
    page.shows("fatal: no database", within=".log")
    page.click("label", "Before the last restart")
    page.until("the previous log", lambda: page.document().startswith("fatal: no database\n"))
    page.click(".tabs a", "Terminal")
    page.shows("The container web is not running")


def test_a_log_continues_after_an_outage_without_gaps_or_repetitions(
    page: Page, namespace: Namespace, gate: Gate
) -> None:
    def write(text: str) -> None:
        namespace.simulate("web", logs=text)

    namespace.create(pod("web", logs="one\n"))
    page.open(f"#/object/pods/{namespace.name}/web?tab=logs")
    shows_log(page, "one\n")
    write("one\ntwo\n")
    shows_log(page, "one\ntwo\n")
    with gate.down():
        page.find(".outdated")
        write("one\ntwo\nthree\n")
    shows_log(page, "one\ntwo\nthree\n")
    page.click("button", "Clear")
    write("one\ntwo\nthree\nfour\n")
    shows_log(page, "four\n")
    page.click("button", "Show the cleared lines")
    shows_log(page, "one\ntwo\nthree\nfour\n")


def test_a_workload_shows_the_logs_of_all_its_pods(page: Page, namespace: Namespace) -> None:
    namespace.apply(workload(logs="open\n"))
    page.open(f"#/object/deployments.apps/{namespace.name}/shop?tab=logs")
    shows_log(page, "open\n")
    kubectl(namespace, "scale", "deployment/shop", "--replicas=2")
    lines = {f"[{each['metadata']['name']}/web] open" for each in running_pods(namespace, 2)}
    page.until("a line of each pod", lambda: set(page.document().splitlines()) == lines)
    saved = page.download("Save as file").decode()
    assert saved == kubectl(namespace, "logs", "--selector=app=shop", "--prefix")
    page.fill("#filter", "web")
    page.shows("0 of 2 lines")


def test_a_log_that_its_node_does_not_serve_is_a_failure(page: Page, namespace: Namespace) -> None:
    waiting = namespace.create(pod("web", {"nodeName": "absent"}))
    page.open(f"#/object/pods/{namespace.name}/web?tab=logs")
    page.shows("web/web has not started")
    status = {
        "name": "web",
        "state": {"running": {}},
        "ready": True,
        "restartCount": 0,
        "image": "x",
        "imageID": "x",
    }
    namespace.set_status(waiting, {"containerStatuses": [status]})
    page.shows("Could not load the log of web/web", "absent", within=".failed")


@pytest.mark.ci
def test_the_terminal_shows_colours_and_splits_its_command_like_a_shell(
    page: Page, namespace: Namespace
) -> None:
    results = {"sh": "\x1b[38;2;255;200;100mhello\x1b[0m", "sh -c echo  a": "quoted", "false": 3}
    namespace.create(pod("web", exec=json.dumps(results)))
    page.open(f"#/object/pods/{namespace.name}/web?tab=terminal")
    page.shows("hello", "The command has exited.")
    assert (
        page.browser.run(
            "return getComputedStyle(arguments[0]).color", page.find(".xterm-rows span", "hello")
        )
        == "rgb(255, 200, 100)"
    )
    for command, shown in (
        ("sh -c 'echo  a'", "quoted"),
        ("false", "The command has failed"),
        ("echo 'a", "quote"),
    ):
        page.fill("[name=command]", command + ENTER)
        page.shows(shown)


# Lets the responses and the messages of logs wait until the test calls `release()`.
HOLD_LOGS = """
    const released = new Promise((resolve) => { window.release = resolve; });
    const [realFetch, RealSocket] = [fetch, WebSocket];
    window.fetch = async (url, options) => {
        if (/\\/log\\?/.test(url) && !url.includes("limitBytes")) await released;
        return realFetch(url, options);
    };
    window.WebSocket = class extends RealSocket {
        set onmessage(receive) {
            const isLog = this.url.includes("/log?");
            super.onmessage = isLog ? (event) => released.then(() => receive(event)) : receive;
        }
    }"""


@pytest.mark.ci
def test_a_log_that_is_still_arriving_says_so_and_is_saved_whole(page: Page, namespace: Namespace) -> None:
    text = "a line\n" * 5000
    namespace.create(pod("web", logs=text))
    running_pods(namespace)
    page.open(f"#/object/pods/{namespace.name}/web")
    page.browser.run(HOLD_LOGS)
    page.click(".tabs a", "Logs")
    page.start_download("Save as file")
    waiting = page.text()
    page.browser.run("release()")
    assert page.downloaded().decode() == text
    assert "Loading the log" in waiting
    shows_log(page, text)


@pytest.mark.parametrize("tab", ["logs", "yaml"])
def test_ctrl_f_searches_the_whole_text_without_a_click(page: Page, namespace: Namespace, tab: str) -> None:
    namespace.create(pod("web", logs=".\n" * 500 + "needle\n" + ".\n" * 500))
    running_pods(namespace)
    page.open(f"#/object/pods/{namespace.name}/web?tab={tab}")
    page.until("the text", lambda: "needle" in page.document())
    page.press("f", holding=CONTROL)
    page.find(".cm-search")
    page.press(f"needle{ENTER}")
    assert page.selection() == "needle"


def test_a_log_and_a_screen_outlive_their_tab_and_their_pod(page: Page, namespace: Namespace) -> None:
    def create(word: str) -> None:
        namespace.create(pod("web", logs=f"{word} log\n", exec=json.dumps({"sh": f"{word} shell"})))
        running_pods(namespace)

    create("old")
    page.open(f"#/object/pods/{namespace.name}/web?tab=terminal")
    page.shows("old shell")
    page.click(".tabs a", "Logs")
    shows_log(page, "old log\n")
    kubectl(namespace, "delete", "pod/web")
    page.shows("Pod web has been deleted.", "old log")
    create("new")
    shows_log(page, f"old log\n{STARTED_AGAIN}\nnew log\n")
    page.click(".tabs a", "Terminal")
    page.shows("old shell", "has been replaced")
    page.click("button", "Connect again")
    page.shows("new shell")


def test_the_terminal_offers_init_containers_and_sidecars(page: Page, namespace: Namespace) -> None:
    first = [{"name": "setup", "image": IMAGE}, {"name": "proxy", "image": IMAGE, "restartPolicy": "Always"}]
    namespace.create(pod("web", {"initContainers": first}, exec=json.dumps({"sh": "hello"})))
    page.open(f"#/object/pods/{namespace.name}/web?tab=terminal")
    page.lists("[name=container] option", ["web", "setup", "proxy"])
    page.browser.choose("[name=container]", "setup")
    page.shows("The container setup is not running")
    page.browser.choose("[name=container]", "proxy")
    page.shows("hello")


def test_the_previous_log_follows_kubectl_while_the_container_waits(page: Page, namespace: Namespace) -> None:
    def run_and_crash(text: str) -> None:
        """Without its ConfigMap, the container cannot start again."""
        settings = namespace.create(made("ConfigMap", "settings"))
        namespace.simulate("web", logs=text, exit=None)
        eventually(lambda: "running" in state(), SECONDS)
        namespace.delete(settings)
        namespace.simulate("web", exit=1)
        eventually(lambda: "waiting" in state(), SECONDS)

    def state() -> Object:
        return next(
            (each["state"] for each in namespace.get(created)["status"].get("containerStatuses", [])), {}
        )

    container = {"name": "web", "image": IMAGE, "envFrom": [{"configMapRef": {"name": "settings"}}]}
    created = namespace.create(pod("web", {"containers": [container]}))
    run_and_crash("first\n")
    page.open(f"#/object/pods/{namespace.name}/web?tab=logs")
    page.click("label", "Before the last restart")
    shows_log(page, "first\n")
    run_and_crash("second\n")
    shows_log(page, f"first\n{STARTED_AGAIN}\nsecond\n")
    assert page.download("Save as file").decode() == kubectl(namespace, "logs", "-p", "web") == "second\n"
