"""The v2 API: the same requests and commands have the same results as with the real etcd."""

from __future__ import annotations

import http.client
import os
import re
import subprocess
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from urllib.parse import urlencode, urlsplit

import pytest

from tests.etcdlite.server import members
from tests.support.launcher import START_SECONDS
from tests.support.needs import require

pytestmark = [pytest.mark.medium, pytest.mark.needs("etcdctl")]

_TIMES = re.compile(r'"expiration":"[^"]+",|"ttl":-?\d+,|TTL: \d+')
_PATIENT = ("--timeout", "60s", "--total-timeout", "60s")

# Method, key with its query, and form. The requests of one table follow each other.
Form = Mapping[str, object]
REQUESTS: list[tuple[str, str, Form]] = [
    ("GET", "", {}),
    ("GET", "/", {}),
    ("GET", "/none", {}),
    ("GET", "/none/below", {}),
    ("PUT", "/a", {"value": "<1> & \u2028 ü"}),
    ("PUT", "/a", {"value": "2"}),
    ("PUT", "/a", {"value": "3", "prevValue": "x"}),
    ("PUT", "/a", {"value": "3", "prevValue": "x", "prevIndex": 1}),
    ("PUT", "/a", {"value": "3", "prevValue": "2", "prevIndex": 1}),
    ("PUT", "/a", {"value": "3", "prevValue": "2"}),
    ("PUT", "/none", {"value": "3", "prevValue": "2"}),
    ("PUT", "/a", {"value": "4", "prevExist": "false"}),
    ("PUT", "/a", {"value": "4", "prevExist": "true"}),
    ("PUT", "/none", {"value": "4", "prevExist": "true"}),
    ("PUT", "/a", {"value": "5", "prevExist": "true", "prevValue": "4"}),
    ("PUT", "/a", {"value": "5", "prevExist": "false", "prevValue": "4"}),
    ("PUT", "/a", {"value": "6", "noValueOnSuccess": "true"}),
    ("PUT", "/a/below", {"value": "1"}),
    ("GET", "/a/below", {}),
    ("DELETE", "/a/below", {}),
    ("PUT", "/a", {"ttl": 500, "refresh": "true"}),
    ("PUT", "/none", {"ttl": 500, "refresh": "true"}),
    ("PUT", "/a", {"ttl": 500, "refresh": "true", "prevExist": "true"}),
    ("PUT", "/a", {"ttl": 500, "refresh": "true", "value": "x"}),
    ("PUT", "/a", {"refresh": "true"}),
    ("GET", "/a", {}),
    ("PUT", "/a", {"value": "7", "ttl": ""}),
    ("GET", "/a", {}),
    ("PUT", "/dir/deep/_hidden", {"value": "1"}),
    ("PUT", "/dir/deep/b", {"value": "1"}),
    ("PUT", "/dir/deep/a", {"value": "1"}),
    ("PUT", "/dir", {"value": "1"}),
    ("PUT", "/dir", {"dir": "true"}),
    ("PUT", "/dir", {"dir": "true", "prevExist": "true", "ttl": 500}),
    ("PUT", "/dir", {"value": "x", "prevExist": "true"}),
    ("PUT", "/dir", {"value": "x", "prevValue": "x"}),
    ("GET", "/dir", {}),
    ("GET", "/dir?recursive=true&sorted=true", {}),
    ("GET", "/dir/deep/_hidden", {}),
    ("GET", "/?recursive=true&sorted=true&quorum=true", {}),
    ("POST", "/queue", {"value": "1"}),
    ("POST", "/queue", {"value": "2", "ttl": 500}),
    ("POST", "/queue", {"dir": "true"}),
    ("POST", "/a", {"value": "1"}),
    ("GET", "/queue?sorted=true", {}),
    ("DELETE", "/queue", {}),
    ("DELETE", "/queue?dir=true", {}),
    ("DELETE", "/queue?prevValue=1", {}),
    ("DELETE", "/queue?recursive=true", {}),
    ("DELETE", "/queue?recursive=true", {}),
    ("DELETE", "/a?prevValue=1", {}),
    ("DELETE", "/a?prevIndex=1", {}),
    ("DELETE", "/a?prevValue=7", {}),
    ("PUT", "/empty", {"dir": "true"}),
    ("DELETE", "/empty?dir=true", {}),
    ("PUT", "/no-value", {}),
    ("PUT", "", {"value": "1"}),
    ("POST", "", {"value": "1"}),
    ("DELETE", "/", {}),
    ("DELETE", "/?recursive=true", {}),
    ("DELETE", "/?prevValue=1", {}),
    ("PUT", "/", {"value": "1", "prevExist": "true"}),
    ("PUT", "/", {"value": "1", "prevValue": "true"}),
    ("PUT", "/", {"dir": "true", "prevExist": "false"}),
    ("GET", "/a?wait=true&waitIndex=9", {}),
    ("GET", "/?wait=true&recursive=true&waitIndex=9", {}),
    ("GET", "/dir?wait=true&recursive=true&waitIndex=9", {}),
    ("GET", "/queue/below?wait=true&waitIndex=9", {}),
    ("GET", "/a//b/../c/?x=1", {}),
    ("GET", "/%2e%2e/x", {}),
    ("PATCH", "/a", {}),
    ("HEAD", "/no-value", {}),
    ("HEAD", "/none", {}),
    *(
        ("PUT", "/bad", {name: value})
        for name in ("ttl", "prevIndex", "waitIndex", "prevExist", "refresh", "recursive", "wait", "quorum")
        for value in ("x", "-1", "1")
    ),
    ("PUT", "/bad", {"prevValue": ""}),
    ("PUT", "/bad?value=%zz", {}),
    ("PUT", "/bad", {"ttl": 1 << 64}),
]


def send(url: str, method: str, path: str, form: Form) -> tuple[int, str | None, str]:
    """Status, index and body of a response, without times."""
    connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=30)
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    connection.request(method, path, urlencode(form) if form else None, headers)
    response = connection.getresponse()
    body = response.read().decode()
    connection.close()
    return response.status, response.getheader("X-Etcd-Index"), _TIMES.sub("", body)


@pytest.fixture(scope="module")
def two(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[members.MemberProcess]]:
    """An etcdlite member and a real etcd member with equal v2 indexes."""
    require("etcd")
    folders = [tmp_path_factory.mktemp(kind) for kind in members.KINDS]
    extra = ["--enable-v2"]
    with (
        members.running("etcdlite", folders[0], extra=extra) as ours,
        members.running(members.OLD_ETCD, folders[1], extra=extra) as real,
    ):
        # The real etcd has counted its member, the member's name, and the version of the cluster.
        end = time.monotonic() + START_SECONDS
        while send(real.client_url, "GET", "/v2/keys/", {})[1] != "3":
            assert time.monotonic() < end, "the real etcd does not finish its start"
            time.sleep(0.05)
        for _ in range(2):
            send(ours.client_url, "PUT", "/v2/keys/first", {"value": "1"})
        send(ours.client_url, "DELETE", "/v2/keys/first", {})
        yield [ours, real]


def test_requests(two: list[members.MemberProcess]) -> None:
    for method, path, form in REQUESTS:
        ours, real = (send(each.client_url, method, f"/v2/keys{path}", form) for each in two)
        assert ours == real, (method, path, form)


# Commands of etcdctl that follow each other.
COMMANDS = [
    line.split()
    for line in """
    cluster-health
    member list
    mk /ctl/a one
    mk /ctl/a one
    mk --in-order /ctl/queue two
    mkdir /ctl/dir
    mkdir /ctl/dir
    mkdir --ttl 500 /ctl/mortal
    setdir /ctl/dir/below
    updatedir --ttl 600 /ctl/mortal
    set /ctl/a 1
    set --ttl 500 /ctl/ttl 1
    set --swap-with-value 1 /ctl/a 2
    set --swap-with-value 1 /ctl/a 3
    set --swap-with-index 1 /ctl/a 3
    get /ctl/a
    get --quorum /ctl/a
    -o extended get /ctl/a
    -o json get /ctl/a
    get /ctl/none
    get /ctl/dir
    update /ctl/a 4
    update /ctl/none 4
    ls --sort /ctl
    ls --sort --recursive -p /ctl
    ls --sort --recursive --quorum /
    ls /ctl/none
    watch --after-index 4 --recursive /ctl
    watch --after-index 4 /ctl/a
    rm /ctl/dir
    rm --with-value 1 /ctl/a
    rm --with-value 4 /ctl/a
    rmdir /ctl
    rmdir /ctl/dir/below
    rm --dir /ctl/dir
    rm --recursive /ctl
    rm /ctl
    """.strip().splitlines()
]


def run(member: members.MemberProcess, command: list[str]) -> tuple[int, str, str]:
    """Exit status, output and errors of a command, without what is different in every cluster."""
    done = subprocess.run(
        ["etcdctl", "--endpoints", member.client_url, *_PATIENT, *command],
        capture_output=True,
        text=True,
        timeout=120,
        env={**os.environ, "ETCDCTL_API": "2"},
    )
    found = []
    for text in (done.stdout, done.stderr):
        for url, name in ((member.client_url, "CLIENT"), (member.peer_url, "PEER")):
            text = text.replace(url, name)
        found.append(re.sub(r"(?m)^(member )?[0-9a-f]{8,16}\b", r"\1ID", _TIMES.sub("", text)))
    return done.returncode, found[0], found[1]


def test_commands(two: list[members.MemberProcess]) -> None:
    for command in COMMANDS:
        ours, real = (run(each, command) for each in two)
        assert ours == real, command


def test_watchers_see_the_expiry_of_a_key(two: list[members.MemberProcess]) -> None:
    heard = []
    for each in two:
        status, index, _ = send(each.client_url, "PUT", "/v2/keys/mortal", {"value": "1", "ttl": 1})
        assert status == 201
        assert index is not None
        wait = f"/v2/keys/mortal?wait=true&waitIndex={int(index) + 1}"
        heard.append(send(each.client_url, "GET", wait, {}))
    assert heard[0] == heard[1]
    assert '"action":"expire"' in heard[0][2]


def test_exec_watch(two: list[members.MemberProcess]) -> None:
    heard = []
    for each in two:
        run(each, ["set", "/watched", "one"])
        show = "echo $ETCD_WATCH_ACTION $ETCD_WATCH_KEY $ETCD_WATCH_VALUE"
        command = ["exec-watch", "--after-index", "2", "--recursive", "/watched", "--", "sh", "-c", show]
        with subprocess.Popen(
            ["etcdctl", "--endpoints", each.client_url, *_PATIENT, *command],
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, "ETCDCTL_API": "2"},
        ) as watch:
            assert watch.stdout is not None
            heard.append(watch.stdout.readline())
            run(each, ["rm", "/watched"])
            heard.append(watch.stdout.readline())
            watch.kill()
    assert heard == ["set /watched one\n", "delete /watched\n"] * 2


def test_backup_and_restart(two: list[members.MemberProcess], tmp_path: Path) -> None:
    """The real etcd continues a backup of etcdlite, and etcdlite has its keys after a restart."""
    ours = two[0]
    run(ours, ["set", "/kept/a", "1"])
    run(ours, ["set", "--ttl", "500", "/kept/b", "2"])
    folder = next(word for word in ours.command if word.startswith("--data-dir")).partition("=")[2]
    done = run(ours, ["backup", "--data-dir", folder, "--backup-dir", str(tmp_path / "m0")])
    assert done[0] == 0, done
    reads = [["-o", "extended", "get", f"/kept/{name}"] for name in "ab"]
    before = [run(ours, command) for command in reads]
    assert before[1][1].endswith("\n\n2\n")
    ours.stop()
    ours.start()
    ours.wait_ready()
    assert [run(ours, command) for command in reads] == before
    with members.running(members.OLD_ETCD, tmp_path, extra=["--enable-v2", "--force-new-cluster"]) as real:
        index = re.compile(r"\nIndex: \d+")  # a new cluster adds its own changes
        for command, (status, text, _) in zip(reads, before, strict=True):
            assert index.sub("", run(real, command)[1]) == index.sub("", text), status
