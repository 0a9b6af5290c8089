"""Installs one host of a cluster on the machine where it runs. Uses only Python's standard library.

    install.py [--timeout SECONDS]   install this folder, start what is new or changed, wait until it works
    install.py facts                 print what `up` must know about the machine, as JSON
    install.py status                print the state of every unit, as JSON
    install.py undo                  go back to what the machine had before the last change
    install.py stop                  end all units, and keep them from starting with the machine
    install.py remove                end all units, remove them with their data, and put back replaced files
    install.py reserve CA            record that the store's data, which a restore brings next, is ours

Running it again goes on where it was interrupted, and restarts only units whose files have changed. Each
change is first recorded in MADE, and `remove` takes back only what that record has.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import platform
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tarfile
import time
import urllib.error
import urllib.request
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

HOME = Path("/opt/hardway")
KEPT = Path("/var/lib/hardway")
UNITS = Path("/etc/systemd/system")
INSTALLED = KEPT / "manifest.json"
STARTED = KEPT / "started.json"
IMAGES = KEPT / "images"
BEFORE = KEPT / "before"  # the installation before the last change, as a folder that can be installed again
STORE = Path("/var/lib/etcd")
JOIN = Path("/run/systemd/system/etcdlite.service.d/join.conf")  # in /run, since a member joins only once
MADE = "made.json"  # in KEPT, beside the replaced `files`
OTHERS = ("environment", "files", "install.py", ".before.new", "undoing")  # our other names in KEPT
KUBELET, CONTAINERD = Path("/var/lib/kubelet"), Path("/var/lib/containerd")
RUNTIME, TASKS = Path("/run/containerd"), Path("/run/containerd/io.containerd.runtime.v2.task")
CA = "/etc/kubernetes/pki/ca.pem"
CNI_CONF = "/etc/cni/net.d/10-bridge.conflist"  # a daemon writes it
# The kubelet reads this link. Pods cannot reach the loopback address that systemd-resolved puts into /etc.
RESOLVER, RESOLVED = Path("/etc/hardway/resolv.conf"), Path("/run/systemd/resolve/resolv.conf")
IN_THE_KERNEL = {  # the commands that take back what a unit leaves there
    "kubeproxy": ("nft delete table ip kube-proxy", "nft delete table ip hardway-policy"),
    "podnetwork": ("nft delete table ip hardway-podnetwork", "ip route flush proto 136"),
}
TIMEOUT = 120.0
ANSWER = 15.0  # seconds for one answer; without a store, an API server needs 5 to say so
POLL = 0.2
LOG_LINES = 8


def read(path: Path, default: Any = None) -> Any:
    """The JSON in a file, or `default` if there is none."""
    try:
        return json.loads(path.read_bytes())
    except (FileNotFoundError, ValueError):
        return default


def write(path: Path, content: bytes, mode: int = 0o600) -> None:
    """Replace a file atomically, unless it is right already."""
    with contextlib.suppress(FileNotFoundError):
        if path.read_bytes() == content and path.stat().st_mode & 0o777 == mode:
            return
    path.parent.mkdir(parents=True, exist_ok=True)
    fresh = path.with_name(f".{path.name}.new")
    fresh.unlink(missing_ok=True)
    with os.fdopen(os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        file.write(content)
        os.fchmod(file.fileno(), mode)
        os.fsync(file.fileno())
    fresh.replace(path)


def run(*command: str) -> str:
    """Run a program. Ends this one with its message if it fails."""
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode != 0:
        sys.exit(f"{command[0]} {command[1]}: {(done.stderr or done.stdout).strip()}")
    return done.stdout


def attempt(*command: str) -> str | None:
    """The output of a program, or None if it is absent or fails."""
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=TIMEOUT).stdout
    return None


class Patience:
    """A time to wait that passes more slowly on a busy machine.

    If three programs wait for each processor, everything takes three times as long, and that is no fault.
    """

    def __init__(self, seconds: float) -> None:
        self._left = seconds
        self._seen = time.monotonic()

    def is_over(self) -> bool:
        """True if the time has passed."""
        before, self._seen = self._seen, time.monotonic()
        self._left -= (self._seen - before) / max(1.0, os.getloadavg()[0] / (os.cpu_count() or 1))
        return self._left < 0


# -- facts ------------------------------------------------------------------------------------------------


def listeners() -> dict[int, str]:
    """The TCP ports in use: port -> name of the program."""
    inodes = {}
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        with contextlib.suppress(FileNotFoundError):
            for line in Path(table).read_text().splitlines()[1:]:
                words = line.split()
                if words[3] == "0A":  # LISTEN
                    inodes[f"socket:[{words[9]}]"] = int(words[1].rpartition(":")[2], 16)
    found = dict.fromkeys(inodes.values(), "another program")
    for link in Path("/proc").glob("[0-9]*/fd/*"):
        with contextlib.suppress(OSError):
            port = inodes.get(str(link.readlink()))
            if port:
                found[port] = (link.parent.parent / "comm").read_text().strip()
    return found


def free(path: Path) -> int:
    """The free bytes on the disk of `path`, which need not exist yet."""
    while not path.exists():
        path = path.parent
    return shutil.disk_usage(path).free


def active(name: str) -> bool:
    """True if systemd runs this unit."""
    return attempt("systemctl", "is-active", "--quiet", name) is not None


def entries(folder: Path) -> list[Path]:
    """The content of a folder, which may be absent or a disk of its own."""
    return [path for path in folder.glob("*") if path.name != "lost+found"]


def shims() -> dict[int, str]:
    """The processes that hold the containers of this containerd: pid -> namespace."""
    found = {}
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError, ValueError, IndexError):
            words = path.read_text().split("\0")
            is_shim = Path(words[0]).name == "containerd-shim-runc-v2"
            if is_shim and words[words.index("-address") + 1] == f"{RUNTIME}/containerd.sock":
                found[int(path.parent.name)] = words[words.index("-namespace") + 1]
    return found


def record() -> dict[str, Any]:
    """The record of our changes here. Releases without this record had only their manifest."""
    installed = read(INSTALLED, {"files": {}, "units": []})
    environments = [each.get("environment") for each in (installed, read(BEFORE / "manifest.json", {}))]
    made: dict[str, Any] = {
        "format": 1,
        "ca": (content(Path(CA)) or b"").decode() if CA in installed["files"] else "",
        "units": {unit["name"]: [] for unit in installed["units"]},  # each with what it was before
        "files": dict.fromkeys(installed["files"], False),  # true if it has replaced one
        "folders": [],
        "images": [] if installed["units"] else None,  # those that containerd had
        "environments": [name for name in environments if name],
    }
    return {**made, **read(KEPT / MADE, {})}


def obstacles() -> dict[str, str]:
    """The parts of other programs that are in the way: unit -> sentence. The unit "" stands for all."""
    others = ", ".join(sorted(set(shims().values())))
    found = {
        "": (KEPT / "pki").exists() and f"{KEPT} is the state folder of a cluster",
        "etcdlite": (STORE / "member").exists() and f"{STORE} has the data of another store",
        "kubelet": entries(KUBELET) and f"{KUBELET} has the data of another kubelet",
        "containerd": others and f"its containerd runs other containers (namespace {others})",
        "haproxy": "haproxy" in listeners().values() and "its haproxy serves something else",
    }
    return {
        unit: str(sentence) for unit, sentence in found.items() if sentence and unit not in record()["units"]
    }


def facts(programs: Sequence[str]) -> dict[str, Any]:
    """Everything that `up` must know about this machine before it changes it."""
    installed = read(INSTALLED, {"units": []})
    search = os.environ.get("PATH", "") + ":/usr/local/sbin:/usr/sbin:/sbin"
    return {
        "machine": platform.machine(),
        "libc": os.confstr("CS_GNU_LIBC_VERSION"),
        "init": Path("/proc/1/comm").read_text().strip(),
        "time": time.time(),
        "free": {str(path): free(path) for path in (HOME, KEPT)},
        "absent": [name for name in programs if not shutil.which(name, path=search)],
        "ports": listeners(),
        "host": installed.get("host", ""),
        "ca": record()["ca"],
        "obstacles": obstacles(),
        "store": (STORE / "member").exists(),
        "active": [unit["name"] for unit in installed["units"] if active(unit["name"])],
        "blobs": [path.name for path in [*HOME.glob("[!.]*"), *IMAGES.glob("[!.]*")]],
    }


# -- installing -------------------------------------------------------------------------------------------


def take(ca: str, units: Sequence[str], files: Sequence[str] = (), environment: str = "") -> None:
    """Record what is about to be changed, and keep the files that will be replaced."""
    if wrong := [sentence for unit, sentence in obstacles().items() if unit in ("", *units)]:
        sys.exit("; ".join(wrong))
    made = {**record(), "ca": ca}
    KEPT.mkdir(parents=True, exist_ok=True, mode=0o700)
    KEPT.chmod(0o700)
    write(KEPT / MADE, json.dumps(made).encode())
    for name in set(units) - set(made["units"]):
        was = [word for word in ("enabled", "active") if attempt("systemctl", f"is-{word}", name)]
        made["units"][name] = [*was, *(["empty"] if name == "containerd" and not entries(CONTAINERD) else [])]
    for path in (Path(name) for name in files if name not in made["files"]):
        made["files"][str(path)] = os.path.lexists(path)
        made["folders"] += [str(folder) for folder in path.parents if not folder.exists()]
        if os.path.lexists(path):
            packed(KEPT, str(path)).parent.mkdir(parents=True, exist_ok=True)
            run("cp", "--archive", "--remove-destination", "-T", str(path), str(packed(KEPT, str(path))))
    made["environments"] = sorted({*made["environments"], environment} - {""})
    write(KEPT / MADE, json.dumps(made).encode())


def give_back(units: Sequence[str], files: Sequence[str]) -> None:
    """Remove files or put back their originals, and leave units as they were before the installation."""
    made = record()
    for path in files:
        if made["files"].pop(path):
            run("cp", "--archive", "--remove-destination", "-T", str(packed(KEPT, path)), path)
        else:
            Path(path).unlink(missing_ok=True)
    run("systemctl", "daemon-reload")
    for name in units:
        was = made["units"].pop(name)
        for word, verb in (("enabled", "enable"), ("active", "start")):
            if word in was:
                attempt("systemctl", verb, "--quiet", name)
    write(KEPT / MADE, json.dumps(made).encode())


def link(path: Path, target: str | Path) -> None:
    """Make or replace a symbolic link atomically."""
    fresh = path.with_name(f".{path.name}.new")
    fresh.unlink(missing_ok=True)
    fresh.symlink_to(target)
    fresh.replace(path)


def unpack(archive: Path, digest: str) -> None:
    """Install a Python environment beside the current one."""
    place, fresh = HOME / digest, HOME / f".{digest}.new"
    if not place.exists():
        shutil.rmtree(fresh, ignore_errors=True)
        fresh.mkdir(parents=True, mode=0o755)
        with tarfile.open(archive) as tar:
            tar.extractall(fresh)
        fresh.rename(place)


def place_blobs(blobs: Path, manifest: Mapping[str, Any]) -> None:
    """Put the images and the Python environment in place. Keep those of BEFORE, and remove older ones."""
    before = read(BEFORE / "manifest.json", {"images": (), "environment": ""})
    IMAGES.mkdir(exist_ok=True)
    for name in set(manifest["images"]) - {path.name for path in entries(IMAGES)}:
        shutil.move(blobs / name, IMAGES / name)
    erase(*(path for path in entries(IMAGES) if path.name not in (*manifest["images"], *before["images"])))
    if digest := manifest["environment"]:
        unpack(blobs / digest, digest)
        link(HOME / "current", digest)
        erase(*(HOME / name for name in set(record()["environments"]) - {digest, before["environment"]}))


def differs(folder: Path, manifest: Mapping[str, Any], before: Mapping[str, Any]) -> bool:
    """True if the package in `folder` differs from what is installed."""
    if any(manifest[part] != before.get(part) for part in ("environment", "images", "files", "units")):
        return True
    return any(content(Path(path)) != content(packed(folder, path)) for path in manifest["files"])


def packed(folder: Path, path: str) -> Path:
    """The place of a host's file in a package."""
    return folder / "files" / path.lstrip("/")


def content(path: Path) -> bytes | None:
    """The content of a file, or None."""
    return path.read_bytes() if path.exists() else None


def keep(before: Mapping[str, Any]) -> None:
    """Keep what is installed as BEFORE."""
    fresh = BEFORE.with_name(".before.new")
    shutil.rmtree(fresh, ignore_errors=True)
    files = {path: mode for path, mode in before["files"].items() if Path(path).exists()}
    for path, mode in files.items():
        write(packed(fresh, path), Path(path).read_bytes(), mode)
    write(fresh / "manifest.json", json.dumps({**before, "files": files, "joins": False}).encode())
    shutil.rmtree(BEFORE, ignore_errors=True)
    fresh.rename(BEFORE)


def fingerprint(unit: Mapping[str, Any], manifest: Mapping[str, Any]) -> str:
    """A digest of all that a unit reads at its start: the files that it names, directly or in others."""
    pending, seen = [f"{UNITS}/{unit['name']}.service"], {}
    while pending:
        path = pending.pop()
        if path not in seen:
            seen[path] = Path(path).read_bytes()
            text = seen[path].decode(errors="replace")
            pending += [one for one in manifest["files"] if re.search(re.escape(one) + r"(?![\w.-])", text)]
    digest = hashlib.sha256(manifest["environment"].encode() if unit["python"] else b"")
    for path in sorted(seen):
        digest.update(path.encode() + b"\0" + seen[path])
    return digest.hexdigest()


def joining(service: str) -> str:
    """The drop-in with which the store joins members that exist, instead of founding a cluster with them."""
    command = re.search(r"^ExecStart=(?:.*\\\n)*.*\n", service, re.MULTILINE)
    assert command is not None
    found = command[0].replace("--initial-cluster-state=new", "--initial-cluster-state=existing")
    return f"[Service]\nExecStart=\n{found}"


def start(manifest: Mapping[str, Any]) -> None:
    """Start all units in order, and restart those whose files have changed."""
    names = [unit["name"] for unit in manifest["units"]]
    JOIN.unlink(missing_ok=True)
    if manifest["joins"]:
        write(JOIN, joining((UNITS / "etcdlite.service").read_text()).encode(), 0o644)
    run("systemctl", "daemon-reload")
    run("systemctl", "enable", "--quiet", *names)
    started = read(STARTED, {})
    wanted = {unit["name"]: fingerprint(unit, manifest) for unit in manifest["units"]}
    # Each one ends before those that it needs, so that it can complete its requests.
    for name in reversed(names):
        if started.get(name) != wanted[name] and active(name):
            print(f"ends {name}", flush=True)
            run("systemctl", "stop", name)
    for name in names:
        if started.get(name) != wanted[name] or not active(name):
            print(f"starts {name}", flush=True)
            run("systemctl", "restart", name)
            started[name] = wanted[name]
            write(STARTED, json.dumps(started).encode())
        if name == "containerd":
            load_images(manifest["images"])


def ctr(*words: str) -> list[str] | None:
    """The words that containerd answers about the pods' namespace. None if it fails."""
    said = attempt("ctr", "--connect-timeout", "5s", "-n", "k8s.io", *words)
    return None if said is None else said.split()


def load_images(images: Mapping[str, Sequence[str]]) -> None:
    """Give containerd the images that it lacks. The first time, record those that it has."""
    patience = Patience(TIMEOUT)
    while (present := ctr("images", "list", "-q")) is None:
        if patience.is_over():
            sys.exit("containerd does not answer; /var/log/containerd.log may say why")
        time.sleep(POLL)
    if record()["images"] is None:
        write(KEPT / MADE, json.dumps({**record(), "images": present}).encode())
    for name, references in images.items():
        if not set(references) <= set(present):
            print(f"loads the image {references[-1]}", flush=True)
            run("ctr", "-n", "k8s.io", "images", "import", str(IMAGES / name))


def lacking(unit: Mapping[str, Any]) -> str:
    """The reason why a unit does not work yet, or nothing."""
    if not active(unit["name"]):
        return "does not run"
    if not unit["health"]:
        return ""
    # These are connections of a machine to itself, and they carry no secret.
    context = ssl._create_unverified_context()
    try:
        with urllib.request.urlopen(unit["health"], timeout=ANSWER, context=context) as answer:
            return "" if answer.status == 200 else f"answers {answer.status}"
    except urllib.error.HTTPError as error:
        failed = re.findall(r"^\[-\](\S+)", error.read().decode(errors="replace"), re.MULTILINE)
        return f"answers {error.code}" + (f", since this is not ready: {', '.join(failed)}" if failed else "")
    except OSError as error:
        return str(getattr(error, "reason", error))


def await_units(units: Sequence[Mapping[str, Any]], timeout: float) -> bool:
    """Wait until all units work, or until none has begun to work for `timeout` seconds.

    Prints those that do not, with the end of their logs.
    """
    patience, waiting = Patience(timeout), {unit["name"]: unit for unit in units}
    while waiting:
        reasons = {name: lacking(unit) for name, unit in waiting.items()}
        for name, reason in reasons.items():
            if not reason:
                print(f"{name} works", flush=True)
                del waiting[name]
                patience = Patience(timeout)
        if waiting and patience.is_over():
            for name in waiting:
                print(f"{name} does not work: {reasons[name]}")
                with contextlib.suppress(OSError):
                    lines = Path(f"/var/log/{name}.log").read_text(errors="replace").splitlines()
                    print("".join(f"    {line[:200]}\n" for line in lines[-LOG_LINES:]), end="")
            return False
        time.sleep(POLL if waiting else 0)
    return True


def install(folder: Path, timeout: float) -> bool:
    """Install the host in `folder`. True if everything works in the end."""
    manifest = json.loads((folder / "manifest.json").read_bytes())
    before = read(INSTALLED, {"host": manifest["host"], "files": {}, "units": []})
    if before["host"] != manifest["host"]:
        sys.exit(f"this machine is {before['host']} already; `install.py remove` makes it free")
    if os.geteuid() != 0:
        sys.exit("this needs root")
    os.umask(0o022)
    units = [unit["name"] for unit in manifest["units"]]
    files = [*manifest["files"], *([CNI_CONF, str(RESOLVER)] if "kubelet" in units else [])]
    take((content(packed(folder, CA)) or b"").decode(), units, files, manifest["environment"])
    if installer := content(folder / "install.py"):  # so that the machine can be freed without the cluster
        write(KEPT / "install.py", installer, 0o700)
    if before["units"] and before.get("works", True) and differs(folder, manifest, before):
        keep(before)
    place_blobs(folder / "blobs", manifest)
    # First the union of both, so that an interrupted installation can still be removed as a whole.
    union = {**manifest, "works": False, "files": {**before["files"], **manifest["files"]}}
    write(INSTALLED, json.dumps(union).encode())
    for path, mode in manifest["files"].items():
        write(Path(path), packed(folder, path).read_bytes(), mode)
    if "kubelet" in units:
        link(RESOLVER, RESOLVED if RESOLVED.exists() and active("systemd-resolved") else "/etc/resolv.conf")
    gone = [name for name in record()["units"] if name not in units]
    for name in gone:
        attempt("systemctl", "disable", "--now", "--quiet", name)
    give_back(gone, [path for path in record()["files"] if path not in files])
    start(manifest)
    works = await_units(manifest["units"], timeout)
    write(INSTALLED, json.dumps({**manifest, "works": works}).encode())
    return works


def undo(timeout: float) -> bool:
    """Install what the machine had before the last change. True if everything works in the end."""
    folder = BEFORE.with_name("undoing")
    if not folder.exists():  # else an earlier `undo` was interrupted
        if not BEFORE.exists():
            sys.exit("nothing has changed here since the installation")
        BEFORE.rename(folder)
    works = install(folder, timeout)
    shutil.rmtree(folder)
    return works


# -- the rest ---------------------------------------------------------------------------------------------


def status() -> list[dict[str, str]]:
    """The state of every unit."""
    rows, properties = [], "ActiveState,SubState,NRestarts,ActiveEnterTimestamp"
    for unit in read(INSTALLED, {"units": []})["units"]:
        shown = run("systemctl", "show", "-p", properties, unit["name"])
        found = dict(line.partition("=")[::2] for line in shown.splitlines())
        rows.append({"name": unit["name"], "lacking": lacking(unit), **found})
    return rows


def stop() -> list[str]:
    """End all units, the last one first. A containerd that others use by now goes on."""
    names = [unit["name"] for unit in read(INSTALLED, {"units": []})["units"]]
    for name in reversed(names):
        is_shared = name == "containerd" and set(shims().values()) - {"k8s.io"}
        attempt("systemctl", "disable", "--quiet", *([] if is_shared else ["--now"]), name)
    if "kubelet" in names:
        end_pods()
    return names


def mounts() -> list[Path]:
    """The places of all mounts, the last one first."""
    fields = [line.split(b" ")[1] for line in Path("/proc/self/mounts").read_bytes().splitlines()]
    return [Path(os.fsdecode(each.decode("unicode_escape").encode("latin-1"))) for each in reversed(fields)]


def end_pods() -> None:
    """End the pods' containers, which go on without containerd and the kubelet, and unmount what they had."""
    specs = [read(path, {}).get("linux", {}) for path in TASKS.glob("k8s.io/*/config.json")]
    networks = [Path(each.get("path", "")) for spec in specs for each in spec.get("namespaces", ())]
    for shim in (pid for pid, namespace in shims().items() if namespace == "k8s.io"):
        children = b" ".join(content(file) or b"" for file in Path(f"/proc/{shim}/task").glob("*/children"))
        for pid in (*map(int, children.split()), shim):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, 9)
    ours = {TASKS / "k8s.io", RUNTIME / "io.containerd.grpc.v1.cri", KUBELET.resolve()}
    pinned = {path.resolve() for path in networks if path.name.startswith("cni-")}
    for mount in mounts():
        if mount in pinned or not ours.isdisjoint(mount.parents):
            attempt("umount", "--lazy", str(mount))
    attempt("ip", "link", "delete", "cni0")


def erase(*paths: Path) -> None:
    """Remove files and trees, except those in which something is mounted."""
    for path in paths:
        if any(mount.is_relative_to(path.parent.resolve() / path.name) for mount in mounts()):
            print(f"{path} stays, since something is mounted there", file=sys.stderr)
        elif path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)


def empty_containerd(made: Mapping[str, Any]) -> None:
    """Remove the pods' containers and images. All data goes only if nobody else has ever put any there."""
    attempt("systemctl", "start", "containerd")
    namespaces = ctr("namespaces", "list", "-q") or [path.name for path in CONTAINERD.glob("*.v2.task/*")]
    for name in ctr("containers", "list", "-q") or ():
        ctr("tasks", "delete", "--force", name)
        ctr("containers", "delete", name)
    if made["images"] is not None:
        ctr("images", "delete", "--sync", *set(ctr("images", "list", "-q") or ()) - set(made["images"]))
    stop()
    if "empty" in made["units"]["containerd"] and set(namespaces) <= {"k8s.io"}:
        erase(*CONTAINERD.glob("io.containerd.*"), CONTAINERD / "opt", CONTAINERD / "tmpmounts")


def remove() -> list[str]:
    """End all units, remove them with their data, and put back what they have replaced."""
    names, made = stop(), record()
    erase(KEPT / "incoming")
    for command in (each for unit in made["units"] for each in IN_THE_KERNEL.get(unit, ())):
        attempt(*command.split())
    if names or (KEPT / MADE).exists():
        if "containerd" in names:
            empty_containerd(made)
        erase(*(entries(KUBELET) if "kubelet" in names else ()))
        erase(*([STORE / "member", JOIN] if "etcdlite" in made["units"] else ()))
        erase(*(HOME / name for each in made["environments"] for name in (each, f".{each}.new", "current")))
        write(KEPT / MADE, json.dumps(made).encode())
        erase(INSTALLED)
        give_back(list(made["units"]), list(made["files"]))
        erase(*(KEPT / name for name in OTHERS), STARTED, IMAGES, BEFORE, KEPT / MADE)
    data = [folder for unit, folder in (("etcdlite", STORE), ("kubelet", KUBELET)) if unit in made["units"]]
    for folder in (*sorted(made["folders"], reverse=True), *data, HOME, KEPT):
        with contextlib.suppress(OSError):
            Path(folder).rmdir()
    return names


def main(words: Sequence[str]) -> int:
    """Run one command."""
    if words[:1] == ["facts"]:
        print(json.dumps(facts(words[1:])))
    elif words == ["status"]:
        print(json.dumps(status()))
    elif words in (["stop"], ["remove"]):
        print(json.dumps(stop() if words == ["stop"] else remove()))
    elif words[:1] == ["reserve"] and len(words) == 2:
        take(words[1], ["etcdlite"])
    elif words[:1] == ["undo"] and len(words) in (1, 3):
        return 0 if undo(float(words[2]) if words[1:2] == ["--timeout"] else TIMEOUT) else 1
    elif not words or (words[0] == "--timeout" and len(words) == 2):
        timeout = float(words[1]) if words else TIMEOUT
        if not install(Path(__file__).resolve().parent, timeout):
            return 1
        print(f"{socket.gethostname()} works")
    else:
        sys.exit(__doc__)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
