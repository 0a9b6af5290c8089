"""ServiceAccounts. The subresource `token` creates tokens; they are not stored in the object."""

from __future__ import annotations

from apimachinery.kinds import common
from apimachinery.scheme import Kind, Strategy

KINDS = (
    Kind(
        group="",
        version="v1",
        kind="ServiceAccount",
        resource="serviceaccounts",
        namespaced=True,
        short_names=("sa",),
        subresources=("token",),
        columns=(
            common.NAME,
            common.AGE,
        ),
        strategy=Strategy(has_generation=False),
    ),
)
