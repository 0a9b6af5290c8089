"""A headless Chromium, driven by the WebDriver protocol (W3C recommendation) through `chromedriver`."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import signal
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.support.ports import free_port

TIMEOUT = 60.0
ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
ENTER, TAB = "\ue007", "\ue004"


@dataclass(frozen=True)
class Browser:
    """One session."""

    url: str

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Run one command of the protocol and return its value.

        Raises AssertionError with the browser's message.
        """
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(
            self.url + path, data, {"Content-Type": "application/json"}, method=method
        )
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
                return json.load(response)["value"]
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{method} {path}: {error.read().decode(errors='replace')[:500]}") from None

    def open(self, url: str) -> None:
        self.call("POST", "/url", {"url": url})

    def run(self, script: str, *arguments: object) -> Any:
        """Run the body of a JavaScript function and return its value."""
        return self.call("POST", "/execute/sync", {"script": script, "args": list(arguments)})

    def text(self, selector: str) -> str:
        """The text of the first matching element, or ""."""
        found: str = self.run("return document.querySelector(arguments[0])?.innerText ?? ''", selector)
        return found

    def all(self, selector: str) -> list[str]:
        """The texts of all matching elements."""
        script = "return [...document.querySelectorAll(arguments[0])].map((each) => each.innerText)"
        found: list[str] = self.run(script, selector)
        return found

    def complaints(self) -> list[str]:
        """Errors in the browser's console: exceptions of scripts and refused loads."""
        entries = self.call("POST", "/se/log", {"type": "browser"})
        return [entry["message"] for entry in entries if entry["level"] == "SEVERE"]

    def click(self, selector: str) -> None:
        found = self.call("POST", "/element", {"using": "css selector", "value": selector})
        self.call("POST", f"/element/{found[ELEMENT]}/click", {})

    def choose(self, selector: str, value: str) -> None:
        """Click the option of a <select> that has this value."""
        script = """
            const [selector, value] = arguments;
            const { options } = document.querySelector(selector);
            return [...options].find((each) => each.value === value && !each.disabled)"""
        found = self.until(f"the option {value} in {selector}", lambda: self.run(script, selector, value))
        self.call("POST", f"/element/{found[ELEMENT]}/click", {})

    def press(self, keys: str) -> None:
        """Type into the element that has the focus."""
        pressed = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self.call("POST", "/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": pressed}]})

    def devtools(self, command: str, **parameters: object) -> None:
        """Run a command of Chrome's DevTools protocol."""
        self.call("POST", "/goog/cdp/execute", {"cmd": command, "params": parameters})

    @contextlib.contextmanager
    def slowed(self, factor: int) -> Iterator[None]:
        """Throttle the page's CPU during the block. That keeps a core busy, so the block should be short."""
        self.devtools("Emulation.setCPUThrottlingRate", rate=factor)
        try:
            yield
        finally:
            self.devtools("Emulation.setCPUThrottlingRate", rate=1)

    @contextlib.contextmanager
    def phone(self, width: int) -> Iterator[None]:
        """Give the window the size of a phone's screen during the block."""
        size = {"width": width, "height": 740, "deviceScaleFactor": 1, "mobile": False}
        self.devtools("Emulation.setDeviceMetricsOverride", **size)
        try:
            yield
        finally:
            self.devtools("Emulation.clearDeviceMetricsOverride")

    def overflow(self) -> int:
        """Return by how many pixels the page is wider than the window."""
        return int(
            self.run("const root = document.documentElement; return root.scrollWidth - root.clientWidth")
        )

    def screenshot(self, path: Path) -> None:
        path.write_bytes(base64.b64decode(self.call("GET", "/screenshot")))

    def until(self, what: str, probe: Callable[[], Any], timeout: float = TIMEOUT) -> Any:
        """Wait until the result is true, and return it."""
        deadline = time.monotonic() + timeout
        while not (found := probe()):
            assert time.monotonic() < deadline, (
                f"{what}: not within {timeout:g} s; the page shows:\n{self.text('body')}"
            )
            time.sleep(0.05)
        return found


@contextlib.contextmanager
def chromium(width: int = 1280, height: int = 1500) -> Iterator[Browser]:
    """Run a browser with its own profile. It is stopped after the block."""
    port = free_port()
    with tempfile.TemporaryDirectory(prefix="hardway-chromium-") as profile:
        driver = subprocess.Popen(
            ["chromedriver", f"--port={port}", "--log-level=SEVERE"],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,  # the browser's many processes exit with it, as one group
        )
        try:
            browser = _session(Browser(f"http://127.0.0.1:{port}"), profile, width, height)
            try:
                yield browser
            finally:
                browser.call("DELETE", "")
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(driver.pid, signal.SIGKILL)
            driver.wait(TIMEOUT)


def _session(driver: Browser, profile: str, width: int, height: int) -> Browser:
    driver.until("chromedriver", lambda: _ready(driver))
    flags = [
        "--headless=new",
        "--no-sandbox",
        "--disable-gpu",
        "--disable-dev-shm-usage",
        "--disable-background-networking",
    ]
    flags += [
        f"--user-data-dir={profile}",
        f"--window-size={width},{height}",
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ]
    wanted = {"alwaysMatch": {"goog:chromeOptions": {"args": flags}, "goog:loggingPrefs": {"browser": "ALL"}}}
    made = driver.call("POST", "/session", {"capabilities": wanted})
    return Browser(f"{driver.url}/session/{made['sessionId']}")


def _ready(driver: Browser) -> bool:
    try:
        return bool(driver.call("GET", "/status")["ready"])
    except OSError:
        return False
