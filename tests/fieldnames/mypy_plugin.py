"""Makes mypy check the key of `pod.get("spec")` and of `"spec" in pod`, as it does that of `pod["spec"]`.

mypy allows any key there, because a TypedDict may have more keys than it declares. An API object has none.
"""

from __future__ import annotations

import functools
from collections.abc import Callable

from mypy import errorcodes
from mypy.nodes import StrExpr
from mypy.options import Options
from mypy.plugin import MethodSigContext, Plugin
from mypy.plugins.default import DefaultPlugin
from mypy.types import FunctionLike, TypedDictType


class FieldNames(Plugin):
    def __init__(self, options: Options) -> None:
        super().__init__(options)
        self._default = DefaultPlugin(options)
        self._failed_membership: MethodSigContext | None = None

    def get_method_signature_hook(self, fullname: str) -> Callable[[MethodSigContext], FunctionLike] | None:
        if fullname.endswith(".get"):
            return functools.partial(self._check_get, fullname)
        if fullname.endswith(".__contains__"):
            return self._check_membership
        if fullname.endswith(".__iter__") and self._failed_membership is not None:
            return self._report_membership_again
        return None

    def _check_get(self, fullname: str, call: MethodSigContext) -> FunctionLike:
        report_unknown_key(call)
        # mypy calls only the first hook that it finds, and has one of its own for `get`.
        default_hook = self._default.get_method_signature_hook(fullname)
        return default_hook(call) if default_hook else call.default_signature

    def _check_membership(self, call: MethodSigContext) -> FunctionLike:
        self._failed_membership = call if report_unknown_key(call) else None
        return call.default_signature

    def _report_membership_again(self, call: MethodSigContext) -> FunctionLike:
        """mypy drops an error of `__contains__`, and tries `__iter__` next. An error there is shown."""
        if self._failed_membership is not None:
            report_unknown_key(self._failed_membership)
            self._failed_membership = None
        return call.default_signature


def report_unknown_key(call: MethodSigContext) -> bool:
    """True if the first argument is a literal key that the TypedDict lacks."""
    if not isinstance(call.type, TypedDictType) or not call.args or not call.args[0]:
        return False
    key = call.args[0][0]
    if not isinstance(key, StrExpr) or key.value in call.type.items:
        return False
    message = f'TypedDict "{call.type.fallback.type.name}" has no key "{key.value}"'
    call.api.fail(message, key, code=errorcodes.TYPEDDICT_ITEM)
    return True


def plugin(version: str) -> type[Plugin]:
    return FieldNames
