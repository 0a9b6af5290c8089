"""Generates the shell code that `hardway lab env` prints to set up a terminal for the lab cluster."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path

from deploy import ROOT
from deploy.advice import hardway
from deploy.plan.state import State
from deploy.topology import DEFAULT_NAME
from hardway.labs import ownstate, text

FUNCTIONS = r"""
lab_exec() {  # HOST PROGRAM ARGUMENT...: the same as `hardway exec`, and quicker
    python -P -m hardway.labs.remote "$@"
}
lab_program() {  # NAME: prints the path of helm or kubeadm, and downloads the program if you have none
    python -P -m hardway.labs.programs "$@"
}
lab_hosts() {  # prints the hosts in a group, such as `workers`
    case $1 in
    controllers) echo controller-0 controller-1 controller-2 ;;
    workers) echo worker-0 worker-1 worker-2 ;;
    all) echo $(lab_hosts controllers) $(lab_hosts workers) balancer ;;
    *) echo "$1" ;;
    esac
}
on() {  # HOSTS COMMAND: like ssh. On each host, the command stops at its first error.
    local host failed=0
    for host in $(lab_hosts "$1"); do
        lab_exec "$host" env ETCDCTL_API=3 ETCDCTL_CACERT=/etc/etcd/ca.pem \
            ETCDCTL_CERT=/etc/etcd/server.pem ETCDCTL_KEY=/etc/etcd/server-key.pem \
            bash -ec "${*:2}" && continue
        failed=$?
        [ "$host" = "$1" ] || echo "on: the command failed on $host" >&2
    done
    return $failed
}
put() {  # HOSTS FILE [MODE]: writes its input into a file on each host
    local host content
    content=$(cat) && [ -n "$content" ] || { echo "put: no input for $2" >&2; return 1; }
    for host in $(lab_hosts "$1"); do
        lab_exec "$host" install -D -m "${3:-644}" /dev/stdin "$2" <<< "$content" || return
    done
}
send() {  # HOSTS FOLDER FILE...: like scp. The files keep their modes.
    local host
    for host in $(lab_hosts "$1"); do
        (set -o pipefail; tar -cP --owner=root --group=root --transform 's,.*/,,' "${@:3}" |
            lab_exec "$host" bash -ec 'mkdir -p "$0"; tar -x -C "$0"' "$2") || return
    done
}
lab_prints() {  # TEXT COMMAND...: runs the command, and succeeds if its output contains the text
    local printed
    printed=$("${@:2}" 2>&1) || true
    echo "$printed"
    grep -q -- "$1" <<< "$printed"
}
wait_for() {  # TEXT COMMAND...: like retry, until the output contains the text, which is a pattern of grep
    retry lab_prints "$@" || { echo "wait_for: the output still lacks '$1'" >&2; return 1; }
}
lab_crashes() {  # prints each crashed daemon, with a line from its log
    python -P -m hardway.labs.check.crashes
}
retry() {  # COMMAND...: repeats it until it succeeds, for at most two minutes. Prints the last attempt.
    local said crashes= end=$((SECONDS + 120)) news=$((SECONDS + 10))
    until said=$("$@" 2>&1); do
        ((SECONDS < end)) || { echo "$said" >&2; return 1; }
        if ((SECONDS >= news)); then  # the reader need not wait for a daemon that has died
            news=$((SECONDS + 10))
            [ ! -t 2 ] || echo "retry: not yet (Ctrl-C gives up): ${said##*$'\n'}" >&2
            if [ -z "$crashes" ] && crashes=$(lab_crashes | grep .); then echo "$crashes" >&2; fi
        fi
        sleep 1
    done
    [ -z "$said" ] || echo "$said"
}
"""


def functions() -> str:
    """Return shell code for `eval` that defines the labs' helper functions and variables, on any cluster."""
    programs = shlex.quote(str(Path(sys.executable).parent))
    path = f'[ "${{PATH%%:*}}" = {programs} ] || export PATH={programs}:"$PATH"'
    # The lab pages refer to files through these variables, because the reader may be in any directory.
    labs = f"LABS={shlex.quote(str(text.DIRECTORY))}"
    deploy = f"DEPLOY={shlex.quote(str(ROOT / 'deploy'))}"
    return f"{path}\n{labs}\n{deploy}{FUNCTIONS}"


def environment(chosen: Path | None) -> tuple[str, str]:
    """Return shell code for `eval` that selects the lab cluster, and a warning that may be empty.

    The warning says that the `chosen` state folder was ignored because it holds a cluster from `hardway up`.
    """
    lines, warning = [], ""
    if chosen is not None and ownstate.is_foreign(chosen) and chosen.absolute() != ownstate.default_folder():
        warning = (
            f"{chosen} has a cluster from `{hardway('up')}`, so the labs use {ownstate.default_folder()}"
        )
        lines.append("unset HARDWAY_TOPOLOGY")
        chosen = None
    state = State(DEFAULT_NAME, chosen.absolute() if chosen else ownstate.default_folder())
    lines.append(f"export HARDWAY_STATE={shlex.quote(str(state.root))}")
    lines.append(f"export KUBECONFIG={shlex.quote(str(state.exported_kubeconfig))}")
    return "\n".join([*lines, functions()]), warning
