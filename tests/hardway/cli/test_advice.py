"""Each command that Hardway prints parses, and selects the cluster that the message is about."""

import contextlib
import io
import os
import re
import shlex
from collections.abc import Callable
from pathlib import Path

import pytest

from deploy import addons, advice
from deploy.bare import layout
from deploy.bringup import clusters
from deploy.bringup.selection import Selection
from deploy.plan import sizes
from deploy.plan.state import State
from deploy.system import statedir
from hardway.cli import app, commandline, table
from hardway.drills import catalogue
from hardway.probes import names
from hardway.testing.summaries import HELP
from tests.deploy.addonvalues import VALUES
from tests.hardway.cli import printed

pytestmark = pytest.mark.medium
PARSER = app.parser(HELP)
IN_BACKTICKS = re.compile(r"`(?:sudo )?(hardway [^`]+)`")
# The options, the variables, the name and the state folder of each way to select a cluster.
WAYS = {
    "default": ("", {}, "lab", "usual/lab"),
    "name": ("--name two", {}, "two", "usual/two"),
    "kind": ("--name kind-ci", {}, "kind-ci", "usual/kind-ci"),
    "state": ('--state "it\'s $HOME"', {}, "lab", "it's $HOME"),
    "name and state": ("--name two --state s", {}, "two", "s"),
    "topology": ("--topology 'my file.yaml'", {}, "two", "usual/two"),
    "state variable": ("", {"HARDWAY_STATE": "s"}, "lab", "s"),
    "topology variable": ("", {"HARDWAY_TOPOLOGY": "my file.yaml"}, "two", "usual/two"),
}
# On a cluster that has never been up, each of these answers with advice.
QUESTIONS = (
    "why pod/web",
    "kubeconfig",
    "drill show",
    "drill start nothing",
    "lab check 99",
    "export-logs",
)
# Literal text that begins like a command, but that nobody would paste or that is right for any cluster.
NOT_ADVICE = {
    "apiserver/apidoc.py": "a page of the manual",
    "deploy/access/control.py": "names the command that holds a unit",
    "deploy/addons/folders.py": "marks a file as ours",
    "deploy/advice.py": "builds the commands",
    "deploy/bare/boot.py": "names the command that starts this program",
    "deploy/bringup/clusters.py hardway up": "marks a file as ours",
    "deploy/images/folder.py hardway load": "an image's history",
    "deploy/inventory/hostfiles.py": "marks a file as ours",
    "deploy/machines/facts.py": "about another cluster, whose name is unknown",
    "deploy/machines/tokens.py": "the description of a token",
    "deploy/topology/changes.py": "passes through `advice.filled`",
    "etcdlite/snapshot/file.py": "names a file format",
    "hardway/application/output/baseline.py": "names a file format",
    "hardway/application/output/junit.py": "the name of the tool",
    "hardway/application/output/sarif.py": "the name of the tool",
    "hardway/chaos/reports/files.py": "names file formats",
    "hardway/cli/completion.py": "a shell's completion script",
    "hardway/cli/machines.py hardway bundle": "names a file format",
    "hardway/drills/needs.py": "passes through `advice.filled`",
    "hardway/labs/executor.py hardway kubeconfig": "is searched for in the labs' pages",
    "hardway/labs/ownstate.py hardway lab env": "selects the labs' own cluster",
    "hardway/labs/shell.py hardway exec": "a comment in a script",
    "hardway/webui/page/core/api.js": "names the command that serves the page",
}
Run = Callable[[str], str]


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Run:
    """Runs a line on a machine without clusters, and returns all its output."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("deploy.system.statedir._folders", lambda code: [tmp_path / "usual"])
    monkeypatch.setattr("deploy.plan.state.RUN", Path("run"))
    monkeypatch.setattr("deploy.system.rootless.wanted", lambda: False)
    for name in ("HARDWAY_STATE", "HARDWAY_TOPOLOGY"):
        monkeypatch.delenv(name, raising=False)

    def run(line: str) -> str:
        with contextlib.suppress(SystemExit):
            app.main(shlex.split(line))
        return "".join(capsys.readouterr())

    return run


def ask(run: Run, way: str, *questions: str) -> tuple[Path, str]:
    """Ask about a new cluster, and return its state folder and the answers. Then change the directory."""
    options, variables, name, folder = WAYS[way]
    root, document = Path(folder).absolute(), sizes.named(clusters.read(clusters.DEFAULT), name)
    Path("my file.yaml").write_bytes(clusters.encoded(document))
    clusters.write(root, document)
    with pytest.MonkeyPatch.context() as patch:
        for variable, value in variables.items():
            patch.setenv(variable, value)
        said = "".join(run(f"{options} {question}") for question in questions)
    os.chdir("/")
    return root, said


def problem(command: str, root: Path) -> str:
    """Return why a pasted command does not parse or does not act on the cluster in `root`, or ""."""
    words = shlex.split(command)[1:]
    line = commandline.Line(PARSER, words)
    with contextlib.redirect_stderr(io.StringIO()) as error, contextlib.redirect_stdout(io.StringIO()):
        try:
            commandline.parse(PARSER, words)
        except SystemExit as end:  # a message may name just a command, such as `hardway why`
            if end.code and not (line.path and not line.operands and " required" in error.getvalue()):
                return f"{command}: {error.getvalue().splitlines()[-1]}"
    name, state, file = map(line.shared.get, ("--name", "--state", "--topology"))
    name = name or (layout.DEFAULT_NAME if line.path[0] == "bare" else None)
    found = Selection(name, Path(state) if state else None, Path(file) if file else None).folder()
    return "" if found == root or line.path[0] in advice.WITHOUT_CLUSTER else f"{command}: selects {found}"


def problems(commands: list[str], root: Path) -> list[str]:
    return [found for command in sorted(set(commands)) if (found := problem(command, root))]


@pytest.mark.needs("root")
@pytest.mark.parametrize("way", WAYS)
def test_the_answers_of_commands_select_the_same_cluster(run: Run, way: str) -> None:
    root, said = ask(run, way, *QUESTIONS)
    commands = IN_BACKTICKS.findall(said)
    assert len(commands) >= len(QUESTIONS), said
    assert problems(commands, root) == []
    assert (way == "default") == ("hardway --" not in said)


@pytest.mark.parametrize("way", WAYS)
def test_every_command_in_the_source_selects_the_cluster(run: Run, way: str) -> None:
    root, _ = ask(run, way, "kubeconfig")
    commands = [advice.hardway(*call.words) for call in printed.calls() if call.words[0].split()[0] != "bare"]
    texts = [text for one in catalogue.everything() for text in (one.symptom, *one.hints, one.cause)]
    commands += IN_BACKTICKS.findall(advice.filled("\n".join(texts)))
    assert len(commands) > 150
    assert problems(commands, root) == []


@pytest.mark.parametrize("way", WAYS)
def test_the_add_ons_select_their_cluster(run: Run, way: str) -> None:
    root, _ = ask(run, way)
    cluster = statedir.for_advice(State(WAYS[way][2], root))
    values = VALUES | addons.advice_values(cluster)
    objects = [*addons.load("30-local-path", values), *addons.load("30-metrics-server", values)]
    texts = [each["metadata"].get("annotations", {}).get(addons.HINT_FOR_HELM, "") for each in objects]
    texts += [rule["message"] for each in objects for rule in each.get("spec", {}).get("validations", ())]
    commands = IN_BACKTICKS.findall("\n".join(texts))
    assert len(commands) == 10 and problems(commands, root) == []
    (page,) = addons.load("40-webui", values)[-1]["spec"]["template"]["spec"]["containers"]
    assert advice.Cluster.decoded(page["args"][-1].removeprefix("--advice-for=")) == cluster
    assert cluster.made_by == ("kind" if way == "kind" else "up")


@pytest.mark.parametrize("name", [layout.DEFAULT_NAME, "two"])
def test_bare_hosts_are_started_and_stopped_by_their_own_commands(run: Run, name: str) -> None:
    root = statedir.state(name)
    advice.select(Selection(name, None, None).for_advice(root, is_bare=True))
    assert advice.hardway("up") == {"bare": "hardway bare up", "two": "hardway --name two bare up"}[name]
    own = [call.words for call in printed.calls() if call.words[0].split()[0] == "bare"]
    commands = [advice.hardway(*words) for words in (*own, ["down"], ["clean"], ["status"])]
    assert problems(commands, root) == []


def test_no_message_has_a_literal_command() -> None:
    """Build the command with `deploy.advice.hardway`. A command that takes no cluster may be literal."""
    found, excused = [], set()
    for file, line, (command,) in printed.literals():
        if excuses := {file, f"{file} {command}"} & NOT_ADVICE.keys():
            excused |= excuses
        elif [*command.split(), ""][1].rstrip(":") not in advice.WITHOUT_CLUSTER:
            found.append(f"{file}:{line}: {command}")
    assert found == []
    assert excused == NOT_ADVICE.keys()


def test_no_command_is_built_before_a_cluster_is_selected() -> None:
    assert list(printed.built_at_import()) == []


def test_only_commands_without_a_cluster_get_no_options() -> None:
    alone = {name for name, each in table.COMMANDS.items() if each.alone and not each.is_alone}
    assert (alone | set(HELP)) - {"bare"} == advice.WITHOUT_CLUSTER


def test_operands_are_quoted_and_kubectl_gets_the_kubeconfig(run: Run) -> None:
    assert advice.kubectl("uncordon", "worker-0") == "kubectl uncordon worker-0"
    root, _ = ask(run, "state", "kubeconfig")
    assert shlex.split(advice.hardway("load", "a b; rm *"))[1:] == ["--state", str(root), "load", "a b; rm *"]
    kubeconfig = str(State("lab", root).kubeconfig)
    assert shlex.split(advice.kubectl("get nodes")) == ["kubectl", "--kubeconfig", kubeconfig, "get", "nodes"]
    referral = names.SEE_WHY.search(names.see_why("service", "shop/web"))
    assert referral is not None and referral.groups() == ("service/web", "shop")


def test_the_users_own_words_stay_as_they_are(run: Run) -> None:
    _, said = ask(run, "name", "drill start 'hardway up'")
    assert "no drill named 'hardway up'; see `hardway --name two drill list`" in said
