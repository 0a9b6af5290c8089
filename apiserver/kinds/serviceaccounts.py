"""ServiceAccounts. The subresource `token` creates tokens; they are not stored in the object."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery.api import ServiceAccount
from apimachinery.kinds import common
from apimachinery.objects import annotations_of
from apimachinery.scheme import Kind, Strategy

ENFORCE_SECRETS = "kubernetes.io/enforce-mountable-secrets"


def _prepare(account: ServiceAccount, _old: ServiceAccount | None = None) -> None:
    """A Secret is always in the account's namespace, so a reference keeps only the name."""
    for at, secret in enumerate(account.get("secrets", ())):
        account["secrets"][at] = {"name": secret["name"]} if "name" in secret else {}


def _warnings(account: ServiceAccount, old: ServiceAccount | None) -> Iterator[str]:
    if ENFORCE_SECRETS in annotations_of(account) and ENFORCE_SECRETS not in annotations_of(old or {}):
        yield (
            f"metadata.annotations[{ENFORCE_SECRETS}]: deprecated in v1.32+; "
            "prefer separate namespaces to isolate access to mounted secrets"
        )


KINDS = (
    Kind(
        group="",
        version="v1",
        kind="ServiceAccount",
        resource="serviceaccounts",
        namespaced=True,
        returns_deleted=True,
        short_names=("sa",),
        subresources=("token",),
        columns=(
            common.NAME,
            common.AGE,
        ),
        strategy=Strategy(
            prepare_create=_prepare, prepare_update=_prepare, warnings=_warnings, has_generation=False
        ),
    ),
)
