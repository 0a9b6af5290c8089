"""Our daemons know every flag of the real ones, and take what kubeadm writes."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable, Iterator

import pytest
import yaml

from apiserver import options as apiserver
from componentbase.flags import FlagError, Flags, Values
from controllers import flags as controllers
from etcdlite import app as etcdlite
from kubelet import app as kubelet
from kubelet.config import file as kubelet_file
from kubelet.config import flags as kubelet_flags
from kubeproxy import config as proxy_file
from kubeproxy import options as proxy
from scheduler import app as scheduler
from tests.support.needs import version_of

pytestmark = pytest.mark.slow

OURS: dict[str, Callable[[], Flags]] = {
    "etcd": etcdlite.declare_flags,
    "kube-apiserver": apiserver.declare_flags,
    "kube-controller-manager": controllers.declare_flags,
    "kube-scheduler": scheduler.declare_flags,
    "kubelet": kubelet.declare_flags,
    "kube-proxy": proxy.declare_flags,
}
# These flags set fields, which are checked when the configuration is put together.
CONFIGURATIONS: dict[str, Callable[[Values], object]] = {
    "kubelet": kubelet_flags.configuration,
    "kube-proxy": proxy.configuration,
}
PROGRAMS = [
    pytest.param(name, marks=pytest.mark.needs("etcd>=3.5" if name == "etcd" else name)) for name in OURS
]
FLAG = re.compile(r"^ {2,6}(?:-\w, )?--([\w-]+)(.*?)(?=^ {2,6}(?:-\w, )?--|\Z)", re.MULTILINE | re.DOTALL)


def listed(program: str) -> dict[str, str]:
    """The flags in the real program's help, each with the text after its name."""
    done = subprocess.run([program, "--help"], capture_output=True, text=True, timeout=60)
    found = dict(FLAG.findall(done.stdout + done.stderr))
    assert len(found) > 50
    return {name: text for name, text in found.items() if name not in ("help", "version")}


def defaults(program: str) -> Iterator[str]:
    """The flags for which the help shows a default, set to it."""
    for name, text in listed(program).items():
        pattern = r"\A '(?!math)([^']+)'" if program == "etcd" else r"\(default (\S+)\)(?: \(DEPRECATED.*)?$"
        if found := re.search(pattern, text, re.MULTILINE):
            yield f"--{name}=" + found[1].strip('"[]')


@pytest.mark.parametrize("program", PROGRAMS)
def test_every_flag_is_known(program: str) -> None:
    assert listed(program).keys() - OURS[program]().parse([]).texts().keys() == set()


@pytest.mark.parametrize("program", PROGRAMS)
def test_every_default_is_accepted(program: str, monkeypatch: pytest.MonkeyPatch) -> None:
    if program != "etcd":  # a later version may have removed the flag
        monkeypatch.setattr("componentbase.flags.MINOR", version_of(program)[1])
    flags, refused, given = OURS[program](), [], list(defaults(program))
    for flag in given:
        try:
            CONFIGURATIONS.get(program, id)(flags.parse_or_raise([flag]))
        except FlagError, proxy_file.ConfigError, kubelet_file.ConfigurationError:
            refused.append(flag)
    assert len(given) > 15
    assert refused == []


@pytest.mark.needs("kubeadm")
def test_the_component_configurations_of_kubeadm() -> None:
    kinds = "--component-configs=KubeProxyConfiguration,KubeletConfiguration"
    documents = yaml.safe_load_all(
        subprocess.check_output(["kubeadm", "config", "print", "init-defaults", kinds], timeout=60)
    )
    by_kind = {each["kind"]: each for each in documents}
    made = proxy_file.parse(by_kind["KubeProxyConfiguration"])
    assert made == proxy_file.Config(kubeconfig=made.kubeconfig)
    assert kubelet_file.parse(by_kind["KubeletConfiguration"]).rotate_certificates
