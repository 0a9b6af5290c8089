"""The recipe in controllers/DESIGN.md adds a controller with one file and one line, and it runs."""

from __future__ import annotations

from pathlib import Path

import pytest

from apiserver.auth import controllerpolicy, policy
from controllers.accounttokens import TokensController
from controllers.registry import CONTROLLERS
from tests.support import adding

pytestmark = pytest.mark.medium


def test_one_file_and_one_line(tmp_path: Path) -> None:
    adding.check_controller_recipe(tmp_path)


def test_every_controller_has_an_account_with_rules() -> None:
    in_a_namespace = {
        name
        for subjects in policy.ROLE_BINDINGS.values()
        for kind, name in subjects
        if kind == "ServiceAccount"
    }
    known = controllerpolicy.CONTROLLERS.keys() | in_a_namespace
    without = [
        entry.name
        for entry in CONTROLLERS
        # The tokens controller acts as the manager, as in Kubernetes.
        if entry.controller is not TokensController and entry.controller.account not in known
    ]
    assert not without, "set `account`, and give it rules in apiserver/auth/controllerpolicy.py"
