"""The one reader of users' files, for each kind: topology, inventory, scenario, kubeconfig, add-on."""

from __future__ import annotations

import base64
import codecs
import json
import random
import re
import textwrap
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from apimachinery.userfiles import manifests, nodes
from controllers.addons import folder
from deploy import topology
from docs import topologypage
from hardway.chaos.scenarios import schema
from pki import kubeconfig

TOPOLOGY = (topology.TOPOLOGIES / "lab.yaml").read_text()
FAR = """\
name: far
hosts:
  - {name: controller-0, role: controller, machine: "ssh://root@10.0.0.10"}
  - name: worker-0
    role: worker
    machine: ssh://root@10.0.0.20
  - {name: balancer, role: balancer, machine: "ssh://root@10.0.0.30"}
"""
CONFIG = kubeconfig.dump(kubeconfig.build("lab", "https://h:1", b"CA" * 90, b"CERT", b"KEY")).decode()
ADDON = """\
apiVersion: v1
kind: Pod
metadata:
  name: web
  labels: {app: web}
spec:
  containers:
    - name: web
      image: nginx
      args: [a, b]
      resources: {limits: {memory: 64Mi}}
"""


@dataclass(frozen=True)
class Kind:
    text: str
    read: Callable[[Path], Any]
    refusal: type[Exception]

    def of(self, file: Path, content: str | bytes) -> Any:
        file.write_bytes(content.encode() if isinstance(content, str) else content)
        return self.read(file)

    def said(self, file: Path, content: str | bytes) -> str:
        with pytest.raises(self.refusal) as caught:
            self.of(file, content)
        return str(caught.value).replace(str(file), "F")


def addon(file: Path) -> object:
    return folder.parse_checked(file.read_bytes(), str(file), manifests.check)


KINDS = {
    "lab": Kind(TOPOLOGY, topology.load, topology.TopologyError),
    "far": Kind(FAR, topology.load, topology.TopologyError),
    "scenario": Kind(
        (schema.SCENARIOS / "04-minority-partition.yaml").read_text(), schema.load, schema.ScenarioError
    ),
    "kubeconfig": Kind(CONFIG, kubeconfig.load, kubeconfig.KubeconfigError),
    "addon": Kind(ADDON, addon, folder.BadManifest),
}
every_kind = pytest.mark.parametrize("kind", KINDS.values(), ids=KINDS)
SAVED: dict[str, Callable[[str], bytes]] = {
    "crlf": lambda text: text.replace("\n", "\r\n").encode(),
    "bom": lambda text: text.encode("utf-8-sig"),
    "utf-16": lambda text: text.encode("utf-16"),
    "utf-16 without a mark": lambda text: text.encode("utf-16-be"),
    "utf-32": lambda text: codecs.BOM_UTF32_LE + text.encode("utf-32-le"),
    "latin-1 in a comment": lambda text: f"# für\n{text}".encode("latin-1"),
    "separators": lambda text: f"---\n{text}---\n# end\n".encode(),
    "indented": lambda text: textwrap.indent(text, "  ").encode(),
    "json": lambda text: json.dumps(yaml.safe_load(text), indent="\t").encode(),
}


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.delenv(topology.OUTSIDE_VARIABLE, raising=False)
    return tmp_path / "any name.yaml"


@every_kind
@pytest.mark.parametrize("saved", SAVED.values(), ids=SAVED)
def test_a_file_means_the_same_however_it_is_saved(
    kind: Kind, saved: Callable[[str], bytes], file: Path
) -> None:
    assert kind.of(file, saved(kind.text)) == kind.of(file, kind.text)


@every_kind
def test_a_key_must_be_known_and_there_once(kind: Kind, file: Path) -> None:
    lines = kind.text.splitlines()
    at, first = next((at, line) for at, line in enumerate(lines, 1) if line[:1].isalpha())
    twice = f"F:{len(lines) + 1}: {first.partition(':')[0]}: appears twice, first in line {at}"
    assert kind.said(file, f"{kind.text}{first}\n") == twice
    assert kind.said(file, kind.text + "colour: red\n").startswith(
        f"F:{len(lines) + 1}: colour: unknown field"
    )


@pytest.mark.parametrize(
    ("name", "old", "new", "said"),
    [
        ("lab", "Size: 24", "Size:", "F:10: network.nodeMaskSize: has no value; it must be a whole number"),
        (
            "lab",
            "Size: 24",
            "Size: [24]",
            "F:10: network.nodeMaskSize: must be a whole number from 1 to 30, not a",
        ),
        ("lab", "proxyMode", "proxymode", "F:16: network.proxymode: unknown field; did you mean proxyMode?"),
        ("lab", "  proxyMode", "\tproxyMode", "F:16: not YAML: found a tab character"),
        ("lab", "DNS: 10.32", "DNS: 10.33", "F:14: network.clusterDNS: must be within network.services"),
        ("lab", "name: lab", "name: läb", "F:4: name: must be a lower-case DNS name"),
        ("lab", "name: lab", "name: lab\n---", "F:6: a second document begins here"),
        ("far", "role: worker", "role:", "F:5: hosts[1].role: has no value; it must be one of controller,"),
        ("far", "role: worker", "roll: worker", "F:5: hosts[1].roll: unknown field; did you mean role?"),
        (
            "far",
            "role: balancer",
            "role:balancer",
            "F:7: hosts[2].role:balancer: unknown field; a colon needs",
        ),
        ("far", "10.0.0.20", "vm1", "F:6: hosts[1].machine: 'vm1' is not an IPv4 address; set `address`"),
        ("far", "root@10.0.0.20", "-oX=y@10.0.0.20", "F:6: hosts[1].machine: 'ssh://-oX=y@10.0.0.20' is not"),
        ("far", "10.0.0.20", "10.0.0.10", "F:4: hosts[1].address: 10.0.0.10 appears twice"),
        ("far", "hosts:", "units: {etcd: {}}\nhosts:", "F:2: units.etcd: must be one of addonmanager,"),
        (
            "far",
            "hosts:",
            "units: {kubelet: {flags: {a: b,c}}}\nhosts:",
            "F:2: units.kubelet.flags.c: has no value; inside { }, a comma ends a value",
        ),
        (
            "far",
            "hosts:",
            "units: {kubelet: {flags: {v: 1, --v: 2}}}\nhosts:",
            "F:2: units.kubelet.flags.--v: app",
        ),
        ("scenario", "at: 15s", "at: 15", "F:10: faults[1].at: '15' is not a duration such as 10s"),
        (
            "scenario",
            "direction: out",
            "way: out",
            "F:10: faults[1].with: partition: unknown parameter 'way'",
        ),
        (
            "kubeconfig",
            "server:",
            "sever:",
            "F:7: clusters[0].cluster.sever: unknown field; did you mean server?",
        ),
        ("kubeconfig", "server: https://h:1", "server:", "F:7: clusters[0].cluster.server: must be set"),
        ("kubeconfig", "S0VZ", "S0V%", "F:12: users[0].user.client-key-data: not base64"),
        (
            "kubeconfig",
            "user: default",
            "user: ann",
            "F:17: contexts[0].context.user: users: no entry named 'ann'",
        ),
        ("addon", "image:", "imgae:", "F:9: spec.containers[0].imgae: unknown field; did you mean image?"),
        ("addon", "[a, b]", "[a, 9]", "F:10: spec.containers[0].args[1]: must be text (put it in quotes)"),
        ("addon", "kind: Pod", "kind: pod", "F:2: kind: v1 has no pod; did you mean Pod?"),
        ("addon", "[a, b]", "a b", "F:10: spec.containers[0].args: must be a list, not 'a b'"),
        ("addon", "64Mi", "64MB", "F:11: spec.containers[0].resources.limits.memory: must be a quantity"),
        ("addon", "  name: web\n  l", "  name:\n  l", "F:4: metadata.name: has no value"),
    ],
)
def test_a_flaw_has_its_line_and_its_field(name: str, old: str, new: str, said: str, file: Path) -> None:
    kind = KINDS[name]
    assert old in kind.text
    assert kind.said(file, kind.text.replace(old, new, 1)).startswith(said)


def test_what_came_along_from_a_web_page_is_named(file: Path) -> None:
    assert KINDS["far"].said(file, f"```yaml\n{FAR}```\n").endswith("line 1 has a code fence of Markdown")
    assert KINDS["far"].said(file, FAR.replace(" far", "\xa0far\n\n")).endswith("line 1 has a no-break space")


def test_a_value_in_another_encoding_is_not_guessed(file: Path) -> None:
    content = KINDS["scenario"].text.replace("completely", "völlig").encode("latin-1")
    assert KINDS["scenario"].said(file, content).startswith("F:2: title: the text is not UTF-8")


@pytest.mark.parametrize(
    ("old", "new", "look", "wanted"),
    [
        (
            "root@10.0.0.20",
            "ann.lee@10.0.0.20:2222/",
            lambda t: t.hosts[1].machine,
            "ssh://ann.lee@10.0.0.20:2222",
        ),
        ("ssh://root@10.0.0.20", "root@10.0.0.20", lambda t: t.hosts[1].machine, "ssh://root@10.0.0.20"),
        ("ssh://root@10.0.0.20", "k8s_w\n    address: 10.0.0.9", lambda t: t.hosts[1].machine, "ssh://k8s_w"),
        ("worker-0", "kubernetes-worker-in-the-attic", lambda t: len(t.hosts[1].name), 30),
        ("role: worker", "role: Worker", lambda t: t.hosts[1].role, "worker"),
        ("name: far", "name: no", lambda t: t.name, "no"),
        ("", "", lambda t: (str(t.network.router), t.network.cluster_dns), ("10.0.0.1/24", "10.32.0.10")),
        ("10.0.0.10", "10.0.0.1", lambda t: str(t.network.router), "10.0.0.2/24"),
        ("hosts:", "network: {nodeMaskSize: /26}\nhosts:", lambda t: t.network.node_mask_size, 26),
        ("hosts:", "network: {loadBalancers: none}\nhosts:", lambda t: t.network.load_balancers, None),
        (
            "hosts:",
            "network: {services: 10.96.0.0/12}\nhosts:",
            lambda t: t.network.cluster_dns,
            "10.96.0.10",
        ),
        ("hosts:", "units:\nkubelet: []\nregistries: ~\nhosts:", lambda t: (t.units, t.kubelet), ({}, {})),
    ],
)
def test_ordinary_spellings(
    old: str, new: str, look: Callable[[Any], object], wanted: object, file: Path
) -> None:
    assert look(KINDS["far"].of(file, FAR.replace(old, new, 1))) == wanted


def test_the_api_may_be_at_localhost(file: Path) -> None:
    assert KINDS["lab"].of(file, TOPOLOGY.replace("127.0.0.1:6443", "localhost:6505")).outside == (
        "127.0.0.1",
        6505,
    )


def test_flags_are_what_was_typed(file: Path) -> None:
    flags = "{a: [A, B], b: {C: true, D: no}, --c: 1.10, d: 0644, e: 1:30, f: null, g: '', h: Yes, i: n}"
    found = KINDS["far"].of(file, f"{FAR}units: {{kubelet: {{flags: {flags}}}}}").units["kubelet"].flags
    wanted = ["A,B", "C=true,D=false", "1.10", "0644", "1:30", None, "", "true", "n"]
    assert found == dict(zip("abcdefghi", wanted, strict=True))


def test_a_section_may_follow_the_empty_one_of_an_older_topology(file: Path) -> None:
    assert KINDS["lab"].of(file, TOPOLOGY + "kubelet: {}\nkubelet: {maxPods: 9}").kubelet == {"maxPods": 9}
    assert "appears twice" in KINDS["lab"].said(file, TOPOLOGY + "kubelet: {maxPods: 9}\nkubelet: {}")


def test_a_merged_mapping_can_be_changed(file: Path) -> None:
    text = (
        FAR.replace("- name: worker-0", "- &w\n    name: worker-0")
        + "  - {<<: *w, name: b, machine: 10.0.0.9}"
    )
    assert KINDS["far"].of(file, text).hosts[3] == topology.Host(
        "b", "worker", "10.0.0.9", None, "ssh://10.0.0.9"
    )


def test_the_examples_of_the_shipped_topology_work_without_their_comment_signs(file: Path) -> None:
    found = KINDS["lab"].of(
        file, re.sub(r"(?m)^( *)# ( +\S+: |(registries|units|kubelet|outsideAllow):)", r"\1\2", TOPOLOGY)
    )
    assert (len(found.registries), len(found.units), len(found.kubelet)) == (3, 2, 2)
    assert found.network.outside_allow == ("loopback", "linkLocal")


@pytest.mark.parametrize("style", ["|", ">-", ""])
def test_base64_may_be_wrapped(style: str, file: Path) -> None:
    encoded = base64.b64encode(b"CA" * 90).decode()
    wrapped = "\n      ".join([style, *textwrap.wrap(encoded, 76)])
    assert KINDS["kubeconfig"].of(file, CONFIG.replace(encoded, wrapped)).ca_pem == b"CA" * 90


def test_a_kubeconfig_may_have_every_field_of_client_go(file: Path) -> None:
    def blank(names: str) -> dict[str, object]:
        return {**dict.fromkeys(names.split()), "extensions": [{"name": "a", "extension": {"b": 1}}]}

    document = yaml.safe_load(CONFIG) | blank("preferences")
    document["contexts"][0]["context"] |= blank("namespace")
    document["clusters"][0]["cluster"] |= blank(
        "tls-server-name insecure-skip-tls-verify certificate-authority proxy-url disable-compression"
    )
    document["users"][0]["user"] |= blank(
        "client-certificate client-key token tokenFile as as-uid as-groups as-user-extra username password "
        "auth-provider exec"
    )
    assert KINDS["kubeconfig"].of(file, yaml.safe_dump(document)) == KINDS["kubeconfig"].of(file, CONFIG)


def test_entries_of_a_kubeconfig_for_other_tools_do_no_harm(file: Path) -> None:
    other = "users:\n- {name: cloud, user: {exec: {command: login}, new-field: 1}}\n"
    assert KINDS["kubeconfig"].of(file, CONFIG.replace("users:\n", other)).key_pem == b"KEY"


@pytest.mark.parametrize(
    ("content", "said"),
    [
        ("[" * 100_000, "nested deeper than 200 levels"),
        ("".join(f"a{n}: &a{n} [{f'*a{n - 1},' * 9 if n else 'x'}]\n" for n in range(30)), "aliases make"),
        ("".join(f"a{n}: &a{n} [{f'*a{n - 1}' if n else 'x'}]\n" for n in range(900)), "aliases make"),
        ("a: &a [*a]", "no anchor is called 'a'"),
        ("name: " + "9" * 5000, "name: "),
        (" " * (nodes.MAX_BYTES + 1), "more than 32 MiB"),
        ("\x7fELF\x02", "control character"),
        ("# nothing\n", "the file is empty"),
    ],
    ids=["deep", "wide aliases", "deep aliases", "circle", "long number", "large", "binary", "empty"],
)
def test_limits(content: str, said: str, file: Path) -> None:
    assert said in KINDS["lab"].said(file, content)


PIECES = [
    *" \n\t:-,[]{}'\"#|٣²\xa0\ufeff",
    *("", "&a", "*a", "<<: ", "? ", "!!", "---", "null", "[]", "{}", "[[]]", "[{}]", "{a: b}", "true"),
    *("0", "-1", "1e400", ".nan", "9" * 30, "0.0.0.0/0", "10.0.0.1/32", "2001-01-01"),
    *('"\\0"', '"\\ud800"', '"a\\nb"', "!!binary x", "!!int x"),
]


def damaged(text: str, chance: random.Random) -> bytes:
    """The text with a few words, values or lines replaced, or with one wrong byte."""
    for _ in range(chance.randint(1, 2)):
        pattern = chance.choice([r"[\w./@-]+", r"(?<=: )[^,}\n]+", r"\W", r"(?m)^.*\n( .*\n)*"])
        if places := list(re.finditer(pattern, text)):
            place = chance.choice(places)
            new = chance.choice([*PIECES, place[0] * 2, chance.choice(places)[0]])
            text = text[: place.start()] + new + text[place.end() :]
    content = bytearray(text.encode())
    if content and chance.random() < 0.05:
        content[chance.randrange(len(content))] = chance.randrange(256)
    return bytes(content)


@every_kind
@pytest.mark.parametrize("count", [300, pytest.param(10_000, marks=pytest.mark.slow)])
def test_a_damaged_file_is_read_or_refused_in_one_line(kind: Kind, count: int, file: Path) -> None:
    text, chance, refused = re.sub(r" *#.*", "", kind.text), random.Random(count), 0
    for _ in range(count):
        content = damaged(text, chance)
        try:
            kind.of(file, content)
        except kind.refusal as error:
            refused += 1
            assert re.fullmatch(r"F(:\d+: .+|: the file is empty)", str(error).replace(str(file), "F")), (
                content
            )
    assert count / 2 < refused < count


def test_the_reference_is_that_of_the_declaration(file: Path) -> None:
    page = topologypage.page()
    assert topologypage.PATH.read_text() == page, "python -m docs.topologypage"
    assert KINDS["lab"].of(file, page.split("```")[1].removeprefix("yaml")).name == "small"
    assert "|  |\n" not in page, "each field has a meaning"
