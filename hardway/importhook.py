"""An import hook that prefers a user's modules over ours when package names clash, such as `controllers`.

Our packages come late in the search path, but that is not enough. Python prefers a package with `__init__.py`
to a folder without one (a namespace package, PEP 420), wherever they are in the path.

- The user's module, or package with `__init__.py`, is imported in place of ours.
- The user's namespace package is put in front of ours. So a script in the user's `deploy/` is found, and
  `hardway.chaos` still finds our `deploy.topology`.
- A folder without Python files, such as `pki/` with certificates, hides nothing.
- Our own programs (`python -m controllers`) get our modules.

An installation has a copy of this file, `_hardway_importhook.py`. `packages.pth` loads it whenever Python
starts, so it must import as little as possible.

PYTEST_DONT_REWRITE: without this word, pytest warns in each run that the module was imported before it.
"""

import os
import sys
from importlib.machinery import ModuleSpec, PathFinder


class UsersFirst:
    """An import finder (PEP 451) that prefers the user's modules over same-named ones in `folder`."""

    def __init__(self, folder: str) -> None:
        self._folder = folder
        self._packages = set(os.listdir(folder)) - {"hardway"}

    def find_spec(self, name: str, path: list[str] | None = None, target: object = None) -> ModuleSpec | None:
        parts = name.split(".")
        if parts[0] not in self._packages:
            return None
        search_path = sys.path if path is None else list(path)
        our_place = os.path.join(self._folder, *parts[:-1])
        if our_place not in search_path or os.path.abspath(search_path[0]) == our_place:
            return None
        ours = PathFinder.find_spec(name, [our_place])
        if ours is None:
            return None
        if self._runs_our_program():
            # PYTHONPATH may name a changed copy of a whole package, as in the lab on upgrades.
            return None if path is None else ours
        other_places = [place for place in search_path if os.path.abspath(place) != our_place]
        if any(os.path.exists(os.path.join(place, "componentbase", "version.py")) for place in other_places):
            return None  # with two copies of Hardway, the order of the search path decides
        theirs = PathFinder.find_spec(name, other_places)
        if theirs is None or theirs.origin is not None:
            return theirs
        return _with_namespace_package(ours, theirs)

    def _runs_our_program(self) -> bool:
        main = getattr(sys.modules.get("__main__"), "__spec__", None)
        if main is None or main.origin is None:
            return False
        package = main.name.partition(".")[0]
        return bool(main.origin.startswith(os.path.join(self._folder, package, "")))


def _with_namespace_package(ours: ModuleSpec, theirs: ModuleSpec) -> ModuleSpec:
    their_folders = list(filter(_has_python_files, theirs.submodule_search_locations or ()))
    if not their_folders:
        return ours
    # Only top-level packages are joined. The `__init__.py` of a subpackage may import our modules by name.
    if "." in ours.name or ours.submodule_search_locations is None:
        return theirs
    ours.submodule_search_locations = [*their_folders, *ours.submodule_search_locations]
    return ours


def _has_python_files(folder: str) -> bool:
    for _, subfolders, files in os.walk(folder):
        if any(file.endswith(".py") for file in files):
            return True
        subfolders[:] = filter(str.isidentifier, subfolders)
    return False


def install() -> None:
    """Add the UsersFirst finder to `sys.meta_path`, for an installed package or an editable install."""
    hardway = PathFinder.find_spec("hardway")
    is_installed = any(isinstance(finder, UsersFirst) for finder in sys.meta_path)
    if hardway is None or hardway.origin is None or is_installed:
        return
    # This duplicates `importpath.folder`, because importing that would pin which `hardway` a program gets.
    package = os.path.dirname(hardway.origin)
    folder = os.path.join(package, "packages")
    if not os.path.isdir(folder):
        folder = os.path.dirname(package)
    sys.meta_path.insert(sys.meta_path.index(PathFinder), UsersFirst(folder))  # type: ignore[arg-type]
