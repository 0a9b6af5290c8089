"""What our daemons say about a faulty file. `test_real.py` compares them with Kubernetes."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from apiserver.auth import statictokens
from tests.real.slips import files
from tests.real.slips.files import FILES, KEY, REFUSALS
from tests.real.slips.generator import generate


@pytest.mark.parametrize("kind", FILES)
def test_no_slip_in_a_key_is_silent(kind: str, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    for slip in generate(kind, seed=0):
        caplog.clear()
        path = files.write(tmp_path, kind, slip.text)
        try:
            files.read(kind, path)
            message = caplog.text
        except REFUSALS as error:
            message = str(error)
        if message or slip.cause.endswith("key"):
            assert re.search(rf"{re.escape(str(path))}:\d+: ", message), slip
        assert KEY[1:] not in message


@pytest.mark.parametrize("kind", FILES)
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_file_from_windows(
    kind: str, encoding: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    path = files.write(tmp_path, kind, FILES[kind])
    path.write_text(path.read_text(), encoding=encoding, newline="\r\n")
    assert files.read(kind, path) and not caplog.text


MASK = "resources:\n  - {resources: ['*.*'], providers: [identity: {}]}"


@pytest.mark.parametrize(
    ("kind", "right", "wrong", "message"),
    [
        (
            "encryption",
            "secrets",
            "Secrets",
            ":5: resources[0].resources[0]: 'Secrets' must not have capital",
        ),
        ("encryption", "secrets", "'*'", "needs a group"),
        ("encryption", "secrets", "secrets.*", "must name one group"),
        ("encryption", "secrets", "events.events.k8s.io", "write 'events'"),
        ("encryption", "secrets", "ingresses.extensions", "no longer exists"),
        ("encryption", "secrets", "serviceipallocations", "cannot be encrypted"),
        ("encryption", "- secrets", "[secrets, secrets.]", "appears twice"),
        ("encryption", "- secrets", "[secrets, '*.']", "overlaps with '*.'"),
        ("encryption", "- secrets", "secrets", "must be a list, not text"),
        ("encryption", "resources:", MASK, "is masked by the earlier rule '*.*'"),
        ("encryption", "- identity", "  identity", "exactly one provider"),
        ("encryption", "name: first", "", "name is a mandatory field"),
        ("authentication", "true", '"false"', ":4: anonymous.enabled: must be true or false, not text"),
        ("authentication", "email_verified", "verified", "must read claims.email_verified"),
        ("authentication", "user.username", "user.name", "undefined field 'name'"),
        ("authorization", "request.user", "request.username", "undefined field 'username'"),
        ("authorization", " == 'ann'", "", "must evaluate to bool"),
        ("admission", "defaults", "default", ":8: default: unknown field; did you mean defaults?"),
        ("admission", "kube-system", "a, a", "a appears twice"),
        ("audit", "resources: [secrets]", "group: apps/v1", "rules[1].resources[0].group"),
        ("kubelet", "Port: 0", "Port: -1", ":12: readOnlyPort"),
    ],
)
def test_refusals(kind: str, right: str, wrong: str, message: str, tmp_path: Path) -> None:
    with pytest.raises(REFUSALS, match=re.escape(message)):
        files.read(kind, files.write(tmp_path, kind, FILES[kind].replace(right, wrong, 1)))


@pytest.mark.parametrize(
    ("kind", "right", "wrong", "message"),
    [
        ("encryption", "secrets", "secret", "encrypts nothing; did you mean secrets?"),
        ("audit", "users", "user", ":5: rules[0].user: unknown field"),
        ("kubelet", "clientCAFile", "caFile", ":9: authentication.x509.caFile: unknown field"),
        ("kubelet", "podPidsLimit", "readOnlyPort", "readOnlyPort: appears twice, first in line 12"),
        ("kubelet", "podPidsLimit", "---\npodPidsLimit", "only the first is read"),
    ],
)
def test_warnings(
    kind: str, right: str, wrong: str, message: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    files.read(kind, files.write(tmp_path, kind, FILES[kind].replace(right, wrong, 1)))
    assert message in caplog.text


def test_the_first_entry_of_a_plugin_counts(tmp_path: Path) -> None:
    _, _, entry = FILES["admission"].partition("plugins:\n")
    path = files.write(tmp_path, "admission", FILES["admission"] + entry.replace("baseline", "privileged"))
    assert files.read("admission", path)["PodSecurity"].enforce.level == "baseline"


def test_an_open_quote_gives_no_user_the_groups_of_the_next(tmp_path: Path) -> None:
    path = tmp_path / "tokens"
    path.write_text('a,ann,1,"readers\nb,bob,2,system:masters')
    with pytest.raises(statictokens.TokenFileError, match="check the quotes"):
        statictokens.load(str(path))
