"""The names, addresses and paths of bare hosts."""

from __future__ import annotations

from pathlib import Path

from apimachinery import strictpath
from deploy import advice
from deploy.plan import folder
from deploy.plan.state import State
from deploy.topology import Host
from ociimage import ownimages

DEFAULT_NAME = advice.BARE_NAME
ROLE = "bare"
JUMPBOX = Host("jumpbox", ROLE, "10.240.0.5")
SERVER = Host("server", ROLE, "10.240.0.10")
NODES = (SERVER, Host("node-0", ROLE, "10.240.0.20"), Host("node-1", ROLE, "10.240.0.21"))
HOSTS = (JUMPBOX, *NODES)
API_NAME = "cluster-endpoint"  # resolves to all nodes' addresses, which a client tries in turn
ADMIN_CONF = "/etc/kubernetes/admin.conf"
KUBELET_CONFIG = "/var/lib/kubelet/config.yaml"
REGISTRY = Host("registry", ROLE, "10.240.0.2")  # it has no systemd and no logins
REGISTRY_NAMES = ("registry-1.docker.io", "registry.k8s.io")
APT_NAME = "pkgs.k8s.io"
IMAGE_NAMES = (*REGISTRY_NAMES, ownimages.REGISTRY)  # all registries that the `registry` host serves
SERVED_NAMES = (*IMAGE_NAMES, APT_NAME)
DOWNLOADS = "/srv/downloads"
UNITS = Path("/usr/lib/systemd/system")
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

# Only the supervisor and its unit see these paths. systemd gets its own /run.
OWN = Path("/run/hardway/own")  # the folders that replace the machine's, at their paths
KEYS = Path("/run/hardway/keys")
TRUSTED, PROXY_DROP_IN, VERSION_DROP_IN = "trusted.pem", "proxy.conf", "version.conf"  # in KEYS
PACKAGES = Path("/run/hardway/packages")
STATE = Path("/run/hardway/state")  # on the `registry` host: a state folder that has only the hosts' files
PID_FILE = Path("/run/hardway/systemd.pid")

SHARED = "bare"  # in the state folder: files shared by all hosts. It exists only for bare hosts
FORMAT = "1"


def has_bare_hosts(root: Path) -> bool:
    """Return True if `root` is the state folder of a set of bare hosts."""
    return strictpath.is_file(root / SHARED / "format")


def cgroup(state: State, host: str) -> str:
    """Return the cgroup that a host's systemd sees as its root cgroup."""
    return f"{state.host_cgroup(host)}/root"


def refuse_foreign(state: State) -> None:
    """Raise ValueError unless the state folder is new, or has bare hosts that this version can run."""
    folder.examine(state.root)
    if has_bare_hosts(state.root):
        if (state.root / SHARED / "format").read_text() not in ("", FORMAT):
            raise ValueError(f"{state.root} was written by a later version of Hardway")
    elif any(
        strictpath.exists(state.root / name) for name in folder.OWN - {"images", SHARED, folder.VERSION}
    ):
        raise ValueError(f"{state.root} contains a cluster, not bare hosts: choose another --name")
