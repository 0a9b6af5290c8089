"""The `wget` of the image busybox, which ends a transfer when no data arrives."""

from __future__ import annotations

import http.server
import socket
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from componentbase import installed
from deploy.images.standard import WGET, busybox_image

pytestmark = pytest.mark.needs("busybox")


class Hello(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", "6")
        self.end_headers()
        self.wfile.write(b"hello\n")

    def log_message(self, format: str, *values: object) -> None:
        """Nothing is logged."""


@pytest.fixture(scope="module")
def good() -> Iterator[str]:
    """The address of a server that responds."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Hello) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


@pytest.fixture
def silent() -> Iterator[str]:
    """The address of a server that accepts connections and never responds."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"http://127.0.0.1:{server.getsockname()[1]}/"


def wget(*arguments: str) -> tuple[int, str, str]:
    """Exit code, output and errors."""
    argv = [str(installed.busybox()), "sh", str(WGET), *arguments]
    done = subprocess.run(argv, capture_output=True, text=True, env={"PATH": "/bin"}, timeout=20, check=False)
    return done.returncode, done.stdout, done.stderr


@pytest.mark.parametrize(
    "options",
    [
        ["-qO-"],
        ["-q", "-O", "-", "-T", "5"],
        ["-qO-", "-T5"],
        ["-qT", "5", "-O-"],
        ["-qT5", "-O-"],
        ["--timeout=5", "-qO-"],
        ["--timeout", "5", "-qO-"],
    ],
)
def test_the_limit_in_every_spelling(good: str, options: list[str]) -> None:
    assert wget(*options, good) == (0, "hello\n", "")


def test_the_shell_of_the_image_runs_this_wget(good: str, tmp_path: Path) -> None:
    for entry in busybox_image().entries:
        if not entry.path.startswith("bin/"):
            continue
        program = tmp_path / Path(entry.path).name
        if entry.content:
            program.write_bytes(entry.content)
            program.chmod(entry.mode)
        else:
            program.symlink_to(entry.link)
    script = f"wget -qO- --timeout=5 {good} && busybox wget -qO- {good} | wc -l"
    environment = {"PATH": str(tmp_path)}
    done = subprocess.run(["sh", "-c", script], capture_output=True, env=environment, timeout=20, check=False)
    assert (done.stdout, done.stderr) == (b"hello\n1\n", b"")


def test_a_server_that_never_responds(silent: str) -> None:
    code, output, errors = wget("--spider", "-T", "1", silent)
    assert (code, output, errors.splitlines()[-1]) == (1, "", "wget: download timed out")


def test_a_limit_that_is_no_number(good: str) -> None:
    assert wget("-T", "soon", good) == (1, "", "wget: invalid number 'soon'\n")
