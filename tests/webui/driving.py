"""Drives the page in a real browser as a user does, and runs the server that `hardway open` starts."""

from __future__ import annotations

import base64
import contextlib
import random
import re
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.hardway.console.webdriver import ELEMENT, Browser

CONTROL, SHIFT, INSERT, F6, END = "\ue009", "\ue008", "\ue016", "\ue036", "\ue010"
DOWN, ESCAPE = "\ue015", "\ue00c"
SLOW_CPU = 6  # the factor by which some tests throttle the browser
PAUSES = (0, 0, 0, 5, 10, 20, 40, 220)  # milliseconds between keys; the page waits 200 for the end of typing
LONGEST_TYPED = 40  # longer texts, and those with several lines, are pasted
# Chromium itself tries to keep the colour of a line that is typed over. That complaint names no script.
EXPECTED = re.compile(
    r"Failed to load resource|WebSocket connection to|beforeunload|/#\S* - Applying inline style"
)
FIND = """
    const [selector, text] = arguments;
    const matches = (each) => each.checkVisibility() && !each.disabled && each.textContent.includes(text);
    return [...document.querySelectorAll(selector)].find(matches)"""
# CodeMirror renders only the visible lines, so the whole text comes from its state.
WITH_EDITOR = """
    const { EditorView } = await import("@codemirror/view");
    const element = [...document.querySelectorAll(".cm-editor")].find((each) => each.checkVisibility());
    const view = element && EditorView.findFromDOM(element);
    if (!view) return null;
    const text = view.state.doc.toString();
"""
VISIT = """
    if (!window.isShared || location.hash === arguments[0]) return Boolean(window.isShared);
    location.hash = arguments[0];
    return new Promise((resolve) => addEventListener("hashchange", () => setTimeout(resolve, 0, true)))"""
CAPTURE_DOWNLOAD = """
    window.downloaded = undefined;
    const create = URL.createObjectURL;
    URL.createObjectURL = (blob) => { window.downloaded = blob; return create(blob); };
    HTMLAnchorElement.prototype.click = () => {};
"""


@contextlib.contextmanager
def relay(kubeconfig: Path, *options: str) -> Iterator[str]:
    """Run `hardway open` with a kubeconfig, and yield the address of the page without its route."""
    command = [sys.executable, "-m", "hardway", "open", "--url", f"--kubeconfig={kubeconfig}", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            found = re.search(r"http://[^\s#]+", process.stdout.readline())
            assert found is not None, "the relay did not print its address"
            yield found.group()
        finally:
            process.terminate()


@dataclass(frozen=True)
class Page:
    """The page of one relay in a browser. Each method waits until what it needs is there."""

    browser: Browser
    address: str
    chance: random.Random = field(default_factory=lambda: random.Random(0))

    def open(self, route: str = "") -> None:
        """Load the page anew."""
        self.browser.open("about:blank")
        self.browser.open(self.address + route)

    def visit(self, route: str) -> None:
        """Show a route in the page that an earlier `visit` has loaded, because loading costs most of a test.

        The test must leave the page's scripts and its connection alone.
        """
        if not self.browser.run(VISIT, route):
            self.open(route)
            self.browser.run("window.isShared = true")

    def close(self) -> None:
        """Leave the page, or let one that `visit` has loaded wait in a view that sends few requests."""
        if not self.browser.run(VISIT, "#/new?kind=idle"):
            self.browser.open("about:blank")

    def go(self, route: str) -> None:
        self.browser.run("location.hash = arguments[0]", route)

    def text(self, selector: str = "#view") -> str:
        return self.browser.text(selector)

    def until(self, what: str, probe: Callable[[], Any]) -> Any:
        return self.browser.until(what, probe)

    def shows(self, *texts: str, within: str = "#view") -> None:
        self.until(f"{texts} in {within}", lambda: all(text in self.text(within) for text in texts))

    def lacks(self, *texts: str, within: str = "#view") -> None:
        self.until(f"no {texts} in {within}", lambda: not any(text in self.text(within) for text in texts))

    def lists(self, selector: str, texts: list[str]) -> None:
        self.until(f"{selector} is {texts}", lambda: self.browser.all(selector) == texts)

    def find(self, selector: str, text: str = "") -> dict[str, str]:
        found: dict[str, str]
        found = self.until(f"{selector} with {text!r}", lambda: self.browser.run(FIND, selector, text))
        return found

    def click(self, selector: str, text: str = "") -> None:
        self.browser.call("POST", f"/element/{self.find(selector, text)[ELEMENT]}/click", {})

    def double_click(self, selector: str, text: str = "") -> None:
        click = [{"type": "pointerDown", "button": 0}, {"type": "pointerUp", "button": 0}]
        move = {"type": "pointerMove", "origin": self.find(selector, text), "x": 0, "y": 0}
        actions = [{"type": "pointer", "id": "mouse", "actions": [move, *click, *click]}]
        self.browser.call("POST", "/actions", {"actions": actions})

    def press(self, keys: str, holding: str = "", pauses: Sequence[int] = PAUSES) -> None:
        """Type key by key, with one of `pauses` between two keys."""
        actions: list[dict[str, object]] = [{"type": "keyDown", "value": key} for key in holding]
        for index, key in enumerate(keys):
            actions += [{"type": "pause", "duration": self.chance.choice(pauses)}] if index else []
            actions += [{"type": kind, "value": key} for kind in ("keyDown", "keyUp")]
        actions += [{"type": "keyUp", "value": key} for key in holding]
        self.browser.call(
            "POST", "/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": actions}]}
        )

    def repeat(self, key: str, code: int, text: str = "", modifiers: int = 0) -> None:
        """Send what the keyboard sends again and again while a key is held down."""
        event = {"key": key, "windowsVirtualKeyCode": code, "text": text, "modifiers": modifiers}
        self.browser.devtools("Input.dispatchKeyEvent", type="keyDown", autoRepeat=True, **event)

    def back(self) -> None:
        self.browser.call("POST", "/back", {})

    def fill(self, selector: str, text: str) -> None:
        self.click(selector)
        self.press("a", holding=CONTROL)
        self.press(text or "\ue003")

    def value(self, selector: str) -> str:
        return str(self.browser.run("return arguments[0].value", self.find(selector)))

    def act(self, button: str, verb: str = "") -> None:
        """Press an action's button, and confirm its dialog."""
        self.click("#actions button", button)
        self.click("dialog [type=submit]", verb or button)

    def with_editor(self, script: str, *arguments: object) -> Any:
        """Run a script that has CodeMirror's `view` and its `text`. Returns None without an editor."""
        return self.browser.run(f"return (async () => {{ {WITH_EDITOR} {script} }})()", *arguments)

    def document(self) -> str:
        """Return the whole text of the editor or the log."""
        return str(self.with_editor("return text") or "")

    def retype(self, old: str, new: str) -> None:
        """Select the first occurrence of a text in the editor, or everything if `old` is empty, and type."""
        script = """
            const [old, pasted] = arguments, anchor = text.indexOf(old);
            if (anchor < 0) return false;
            view.focus();
            view.dispatch({ selection: { anchor, head: old ? anchor + old.length : text.length } });
            if (pasted !== null) view.dispatch(view.state.replaceSelection(pasted));
            return true"""
        is_typed = 0 < len(new) <= LONGEST_TYPED and new.isprintable()
        self.until(f"{old!r} in the editor", lambda: self.with_editor(script, old, None if is_typed else new))
        if is_typed:
            self.press(new)

    def in_editor(self, keys: str) -> None:
        """Press keys with Ctrl in the editor, such as z for undo."""
        self.with_editor("view.focus()")
        self.press(keys, holding=CONTROL)

    def selection(self) -> str:
        return str(
            self.with_editor("const { from, to } = view.state.selection.main; return text.slice(from, to)")
        )

    def submit(self, button: str = "Save") -> None:
        """Press the editor's button, and wait until the action has ended."""
        self.click(".bar .accent", button)
        self.lists("[aria-busy=true]", [])

    def save(self) -> None:
        """Save the editor's text, and confirm what will be stored, unless the page has a question."""
        self.submit()
        if self.browser.all(".conflicts") and not self.browser.all(".conflicts fieldset"):
            self.submit()

    def start_download(self, button: str) -> None:
        self.browser.run(CAPTURE_DOWNLOAD)
        self.click("button", button)

    def downloaded(self) -> bytes:
        self.until("a download", lambda: self.browser.run("return Boolean(window.downloaded)"))
        script = "return window.downloaded.bytes().then((bytes) => bytes.toBase64())"
        return base64.b64decode(self.browser.run(script))

    def download(self, button: str) -> bytes:
        self.start_download(button)
        return self.downloaded()

    def faults(self) -> list[str]:
        """Return the errors of scripts and of the content security policy. Refused requests are no faults."""
        return [each for each in self.browser.complaints() if not EXPECTED.search(each)]
