"""Exploring finds the classic bugs of operators, and nothing in correct ones or in our own controllers."""

from __future__ import annotations

import shlex
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from hardway.testing import Namespace, eventually, explore
from hardway.testing.exploring import reports
from hardway.testing.operators.process import Operator
from tests.programs import go
from tests.support.seeds import IS_LONG, sample

pytestmark = [pytest.mark.slow, pytest.mark.minutes(6), pytest.mark.timeout(900)]
OPERATORS = Path(__file__).with_name("operators")
SCENARIO = OPERATORS / "scenario.yaml"
BUGS = {
    "duplicate": ("lose", "duplicate: 2 of ConfigMap one-*, not 1"),
    "leak": ("kill", "leak: ConfigMap one exists, but should not"),
    "conflict": ("conflict", "never settles: `until` is not met by Order one"),
    "stale": ("stale", "duplicate: "),
    "endless": ("lose", "endless writes: "),
}
"""For each operator, the fault that shows its bug, and the finding."""


def built(name: str, folder: Path) -> Path:
    """A Go program of the folder `operators`."""
    return go.build(folder / name, OPERATORS / f"{name}.go")


IN_GO = pytest.mark.needs("client-go")


@pytest.fixture(
    scope="module",
    params=[pytest.param(name, marks=IN_GO if name == "stale" else ()) for name in sample(BUGS, 2)],
)
def operator(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    if request.param == "stale":
        return [str(built("stale", tmp_path_factory.mktemp("go")))]
    return [sys.executable, str(OPERATORS / f"{request.param}.py")]


def test_the_ordinary_test_passes_with_the_bug(hardway: Namespace, operator: list[str]) -> None:
    hardway.apply(OPERATORS / "crd.yaml")
    order = {"apiVersion": "example.com/v1", "kind": "Order", "metadata": {"name": "one"}, "spec": {"a": "b"}}
    with hardway.operator(operator):
        hardway.wait_for(hardway.create(order), {"status": {"phase": "Ready"}})
        (made,) = hardway.list("v1", "ConfigMap")
        hardway.delete(order)
        hardway.wait_gone(order)
        eventually(lambda: "ownerReferences" in made["metadata"] or not hardway.list("v1", "ConfigMap"))


@pytest.mark.parametrize("seed", range(3 if IS_LONG else 1))
def test_the_bug_is_found(operator: list[str], seed: int) -> None:
    fault, finding = BUGS[Path(operator[-1]).stem]
    found = explore(operator, SCENARIO, faults=[fault], stop=True, seed=seed)
    assert found.code == 1, reports.text(found, str)
    assert str(found.findings[0]).startswith(finding)


@pytest.mark.parametrize("seed", range(3 if IS_LONG else 1))
def test_nothing_is_found_after_the_correction(operator: list[str], seed: int) -> None:
    faults = ["kill", "lose", "conflict", "stale"] if IS_LONG else [BUGS[Path(operator[-1]).stem][0]]
    found = explore([*operator, "--fixed"], SCENARIO, faults=faults, seed=seed)
    assert found.code == 0, reports.text(found, str)
    assert all(each.reached for each in found.trials)


@pytest.mark.parametrize("controllers", sample(["deployment,replicaset", "job", "statefulset"], 1))
def test_our_own_controllers(controllers: str) -> None:
    scenario = Path(__file__).with_name("controllers") / f"{controllers.partition(',')[0]}.yaml"
    flags = ["--kubeconfig={kubeconfig}", f"--controllers={controllers}", "--leader-elect=false"]
    command = [sys.executable, "-m", "controllers", *flags, "--secure-port=0"]
    found = explore(command, scenario, budget=30 if IS_LONG else 3)
    assert found.code == 0, reports.text(found, str)


def hardway_command(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "hardway", *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def test_the_command_reports_and_its_line_repeats(tmp_path: Path) -> None:
    scenario = tmp_path / "a scenario.yaml"
    given = "  faults: {do: answer, status: 500, verb: patch, resource: orders/status}\n- delete:"
    text = SCENARIO.read_text().replace("crd.yaml", str(OPERATORS / "crd.yaml")).replace("- delete:", given)
    scenario.write_text(text.replace("patience: 4", "patience: 1"))
    options = ["--budget=0", "--roles", f"--junit={tmp_path}/new/junit.xml"]
    ran = hardway_command("explore", scenario, *options, "--", sys.executable, OPERATORS / "duplicate.py")
    assert ran.returncode == 1, ran.stdout + ran.stderr
    assert 'resources: ["configmaps"], verbs: ["create"]' in ran.stdout
    (suite,) = ElementTree.parse(tmp_path / "new" / "junit.xml").getroot()
    assert (suite.get("tests"), suite.get("failures")) == ("2", "1")
    reported = suite.findtext("testcase[@name='given:1']/failure", "")
    assert "500 patch orders.example.com/status one" in reported
    again = hardway_command(*shlex.split(reported.splitlines()[-1])[1:])
    assert again.returncode == 1
    assert "duplicate: 2 of ConfigMap one-*, not 1" in again.stdout


LOOKS = "kubectl get configmaps --cache-dir=; "
APPLY = "steps: [{apply: {apiVersion: v1, kind: Secret, metadata: {name: a, finalizers: [example.com/a]}}"


@pytest.mark.needs("kubectl")
def test_a_slow_start_is_no_difference(tmp_path: Path) -> None:
    (tmp_path / "s.yaml").write_text(f"level: api\nquiet: 0.5\npatience: 1\ntimeout: 10\n{APPLY}}}]")
    script = f"HOME={tmp_path}; mkdir ~/once || sleep 600; {LOOKS}sleep 600"
    ran = hardway_command("explore", tmp_path / "s.yaml", "--", "sh", "-c", script)
    assert ran.returncode == 2
    assert "the start did not end within `timeout`" in ran.stdout + ran.stderr


@pytest.mark.needs("kubectl")
@pytest.mark.parametrize(
    ("steps", "script", "code", "said"),
    [
        ("}]", "kubectl create cm a --from-literal=k=$$", 0, "without faults:\n  ConfigMap a: data.k"),
        ("}]", "mkdir ~/once || exit 1", 2, "differ after the start:\n  the operator has exited"),
        ("}]", "echo no database; exit 3", 2, "status 3. The end of its log:\n"),
        ("}]", "true", 2, "did not make any write"),
        (", faults: {do: lose}}]", "true", 2, "a fault never matched: step 1"),
        (
            "}, {delete: {apiVersion: v1, kind: Secret, metadata: {name: a}}}]",
            "true",
            1,
            "held by example.com/a",
        ),
        ("}]", "kubectl create cm a || exit 1", 1, "never settles: the operator has exited 6 times"),
    ],
    ids=["variable", "unsteady", "dies", "idle", "unmatched", "stuck", "crash loop"],
)
def test_what_is_no_difference(tmp_path: Path, steps: str, script: str, code: int, said: str) -> None:
    (tmp_path / "s.yaml").write_text(f"level: api\nquiet: 0.5\npatience: 1\n{APPLY}{steps}")
    command = ["sh", "-c", f"HOME={tmp_path}; {LOOKS}{script}; sleep 600"]
    ran = hardway_command("explore", tmp_path / "s.yaml", "--stop", "--", *command)
    assert (ran.returncode, said in ran.stdout + ran.stderr) == (code, True), ran.stdout + ran.stderr


@pytest.mark.needs("kubectl")
@pytest.mark.parametrize(
    ("retry", "confirm", "code", "said"),
    [("kubectl create cm a", 75, 0, "recovered after "), ("true", 1, 1, "did not recover in another 1 s")],
)
def test_slow_is_told_from_wrong(tmp_path: Path, retry: str, confirm: int, code: int, said: str) -> None:
    (tmp_path / "s.yaml").write_text(f"level: api\nquiet: 0.5\npatience: 1\nconfirm: {confirm}\n{APPLY}}}]")
    script = f"HOME={tmp_path}; {LOOKS}kubectl create cm a || (sleep 8; {retry}); sleep 600"
    ran = hardway_command("explore", tmp_path / "s.yaml", "--faults=error", "--", "sh", "-c", script)
    assert (ran.returncode, said in ran.stdout) == (code, True), ran.stdout + ran.stderr


RANDOM_MAP = "kubectl create cm a --from-literal=k=$$"
REPLACE = " --dry-run=client -o json | kubectl replace --validate=false -f -"
COUNTED = "echo >> ~/starts; n=$(wc -l < ~/starts); kubectl create cm a --from-literal=k="
FORGETS = """seen=; while sleep 0.3; do
  if kubectl get secret a; then [ $seen ] || kubectl create cm a; seen=yes
  elif [ $seen ]; then kubectl delete cm a; seen=; fi
done"""
SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}}
QUICK = {"level": "api", "quiet": 0.5, "patience": 1, "confirm": 1}


@pytest.mark.needs("kubectl")
@pytest.mark.parametrize(
    ("script", "trial", "code", "said"),
    [
        ("kubectl delete cm a; kubectl create cm a", "restart:1", 1, "replaced: ConfigMap a "),
        (f"{RANDOM_MAP} || {RANDOM_MAP}{REPLACE}", "down:1", 1, "overwritten: ConfigMap a: data.k"),
        (FORGETS, "down:2", 1, "leak: ConfigMap a "),
        (COUNTED + "$((n / 3))", "restart:1", 0, "without faults:\n  ConfigMap a: data.k"),
        (COUNTED + "$((n / 3))", "lose:0:create:configmaps:1", 0, "without faults:\n  ConfigMap a: data.k"),
    ],
    ids=["replaces", "overwrites", "forgets", "varies before the fault", "varies with the fault"],
)
def test_harm_is_told_from_chance(tmp_path: Path, script: str, trial: str, code: int, said: str) -> None:
    scenario = QUICK | {"steps": [{"apply": SECRET}, {"delete": SECRET}]}
    found = explore(["sh", "-c", f"{LOOKS}{script}; sleep 600"], scenario, only=trial, env={"HOME": tmp_path})
    text = reports.text(found, str)
    assert (found.code, said in text) == (code, True), text


@pytest.mark.needs("kubectl")
def test_a_finding_is_withdrawn_if_it_turns_out_to_be_variable(tmp_path: Path) -> None:
    """The third start is the first trial. The fourth is the run without faults that checks its finding."""
    command = ["sh", "-c", f"{LOOKS}{COUNTED}$((n > 2 && n != 4)); sleep 600"]
    runs: list[str] = []
    found = explore(
        command,
        QUICK | {"steps": [{"apply": SECRET}]},
        faults=["lose", "restart"],
        env={"HOME": tmp_path},
        report=lambda outcome: runs.append(reports.line(outcome).split()[0]),
    )
    assert (found.code, runs) == (0, ["ok", "difference", "ok", "ok"])


@pytest.mark.needs("kubectl")
def test_a_step_that_needs_the_operator_is_no_finding_while_it_is_down(tmp_path: Path) -> None:
    def needs_operator(namespace: Namespace) -> None:
        (operator,) = namespace.clients
        assert isinstance(operator, Operator)
        assert operator.processes

    command = ["sh", "-c", f"{LOOKS}kubectl create cm a; sleep 600"]
    scenario = QUICK | {"steps": [needs_operator]}
    found = explore(command, scenario, faults=["down", "restart"], env={"HOME": tmp_path})
    assert (found.code, [each.reached for each in found.trials]) == (0, [False, True])


def test_an_interrupted_search_lets_the_operator_clean_up(tmp_path: Path) -> None:
    script = f"trap 'sleep 0.5; touch {tmp_path}/cleaned; exit' TERM; sleep 600 & kill $PPID; wait"
    ran = hardway_command("explore", SCENARIO, "--", "sh", "-c", script)
    assert (ran.returncode, (tmp_path / "cleaned").exists()) == (130, True), ran.stderr


SPREADS = """kubectl get namespaces
kubectl apply --server-side --validate=false -f {crd}
kubectl create namespace own
kubectl label --overwrite namespace default seen=yes
sleep 600
"""


@pytest.mark.needs("kubectl")
def test_a_run_is_undone_also_outside_of_its_namespace(tmp_path: Path) -> None:
    """With its own permissions, and with a step that is a function."""
    rules = [{"apiGroups": ["", "apiextensions.k8s.io"], "resources": ["*"], "verbs": ["*"]}]
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "a"}}
    urls = []

    def order(namespace: Namespace) -> None:
        urls.append(namespace.url)
        namespace.create(
            "{apiVersion: example.com/v1, kind: Order, metadata: {name: a, finalizers: [a.b/c]}}"
        )

    scenario = {"rbac": {**role, "rules": rules}, "steps": [order]}
    command = ["sh", "-c", SPREADS.format(crd=shlex.quote(str(OPERATORS / "crd.yaml")))]
    found = explore(command, scenario, only="kill:0:create:namespaces:1", env={"HOME": tmp_path})
    assert found.code == 0, reports.text(found, str)
    assert {"Namespace own", "Namespace default", "Order a"} < set(found.first.states[1])
    assert urls == [urls[0]] * 3


@IN_GO
def test_a_go_suite_sets_faults_over_http(tmp_path: Path) -> None:
    suite = built("suite", tmp_path)
    ran = hardway_command("api", "--", suite, '{"do": "lose", "verb": "delete"}')
    assert "passed" in ran.stderr, ran.stderr
    assert ran.returncode == 1
    assert ran.stderr.endswith("hardway: a fault never matched: lose on delete\n")
