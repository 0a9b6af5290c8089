"""Turns the body of a request into an object that fits the schema of its kind.

Go gets this for free when it decodes into a struct. Our objects are dicts, so it is a step of its own.

Invariant: afterwards an object of a built-in kind has only known fields, each of the right type, and later
code need not check that again. Whether the values make sense is decided later (registry/kindrules.py).

The client's `fieldValidation` says what an unknown or repeated field causes: nothing (Ignore), a warning
(Warn) or a 400 (Strict). Upstream: the decoding in `endpoints/handlers/create.go` and `patch.go`.
"""

from __future__ import annotations

from functools import partial

import orjson

from apimachinery import errors, field
from apimachinery.errors import StatusError
from apimachinery.managedfields.manager import metadata_of
from apimachinery.objects import Object
from apimachinery.schema.decode import decode, strict_error
from apimachinery.scheme import Kind
from apiserver.extensions.serving import CustomKind
from apiserver.registry import patching
from apiserver.registry.call import Call
from apiserver.request import negotiate, options
from apiserver.request.message import Request

DELETE_OPTIONS = "io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions"


async def read_object(
    request: Request, kind: Kind, call: Call, older_versions: tuple[str, ...] = ()
) -> Object:
    """The object in the body of a POST or a PUT. Raises 400 and 415."""
    find_duplicates = call.options.field_validation != "Ignore"  # the search takes time
    sent, duplicates = await negotiate.read_request_object(
        request, kind.kind, find_duplicates=find_duplicates
    )
    if sent.get("apiVersion") in older_versions:
        sent["apiVersion"] = kind.api_version
    is_yaml = request.headers.get("content-type", "").startswith(negotiate.YAML)
    obj = fit_to_schema(sent, kind, call, duplicates, is_json_body=not is_yaml)
    request.named = metadata_of(obj).get("name") or ""  # for the audit log: the URL of a POST has no name
    return obj


async def read_applied_configuration(request: Request, kind: Kind, call: Call) -> Object:
    """The body of an apply. It has only the fields that the client cares about, so it is no whole object."""
    body = await request.body()
    parse = partial(patching.parse_apply, body, call.options.field_validation, call.warnings)
    configuration = await negotiate.run_in_thread_if_long(parse, body)
    patching.check_applied_type(configuration, kind.api_version, kind.kind)
    return configuration


async def read_delete_options(request: Request) -> options.DeleteOptions:
    """The options of a DELETE, which clients send in the body or in the query."""
    body = await request.body()
    if not body.strip():
        return options.delete_options_in_query(request.info)
    sent, _ = await negotiate.read_request_object(request)
    if (sent.get("kind") or "DeleteOptions") != "DeleteOptions":
        raise errors.bad_request(f'the body of a DELETE must be DeleteOptions, not "{sent["kind"]}"')
    decoded, _ = decode(DELETE_OPTIONS, sent, strict="Ignore")
    return options.delete_options(decoded)


def patch_object(patch: patching.Patch, stored: Object, kind: Kind, call: Call) -> Object:
    """Apply a patch. It can put anything anywhere, so its result is checked like a body. Raises 422."""
    patched = patch(stored)
    try:
        if patched.get("metadata") is not stored["metadata"]:
            return fit_to_schema(patched, kind, call, patch.duplicates)
        # The patch has not touched the metadata. With managedFields it is large, so we skip its check.
        without_metadata = {**patched, "metadata": {"name": call.name}}
        checked = fit_to_schema(without_metadata, kind, call, patch.duplicates)
        return {**checked, "metadata": stored["metadata"]}
    except StatusError as error:
        raise patch.misfit(patched, str(error.status["message"])) from error


def fit_to_schema(
    sent: Object, kind: Kind, call: Call, duplicates: negotiate.Duplicates = (), *, is_json_body: bool = False
) -> Object:
    """Check the types of an object's fields, and return it without the unknown ones. Raises 400.

    An applied custom resource keeps them until its strategy's `canonicalize`.
    """
    _check_type_matches_url(sent, kind)
    # Go reports the problems of a JSON body as it meets them. All else is first read into sorted maps.
    if is_json_body and not kind.is_custom:
        obj, problems = decode(kind, sent, duplicates=duplicates)
    else:
        obj, unknown = decode(kind, sent)
        problems = [*duplicates, *sorted(unknown)]
    # An empty list means "forget all owners". Decoding drops empty lists, so we use the other spelling.
    if metadata_of(sent).get("managedFields") == []:
        obj["metadata"]["managedFields"] = [{}]
    if isinstance(kind, CustomKind):
        obj = patching.clone(obj)
        # Upstream does not decode an apply's result again. So validation sees its nulls and unknown fields.
        if call.verb != "apply":
            pruned = sorted(kind.prune(obj), key=lambda path: ".metadata." in path)  # embedded objects last
            problems += [f'unknown field "{path}"' for path in pruned]
    if problems and call.options.field_validation == "Strict":
        raise strict_error(kind.kind, kind.version, problems)
    if call.options.field_validation == "Warn":
        call.warn(problems)
    # The first copy puts these two fields in front. The second sets them, if the client left them empty.
    type_fields = {"kind": kind.kind, "apiVersion": kind.api_version}
    return {**type_fields, **obj, **type_fields}


def _check_type_matches_url(sent: Object, kind: Kind) -> None:
    """Check `kind` and `apiVersion` of a body, which an object of a built-in kind may leave out.

    Upstream reads custom resources with another decoder, so their errors differ.
    """
    is_custom = isinstance(kind, CustomKind)
    if is_custom and not sent.get("kind"):
        missing = f"Object 'Kind' is missing in '{orjson.dumps(sent).decode()}'"
        raise errors.bad_request(
            f"the object provided is unrecognized (must be of type {kind.kind}): {missing}"
        )
    sent_version = sent.get("apiVersion") or kind.api_version
    if sent_version not in (kind.api_version, f"{kind.group}/{kind.version}"):  # Go reads "/v1" as "v1"
        raise errors.bad_request(
            f"the API version in the data ({sent_version}) does not match the expected API version "
            f"({kind.api_version})"
        )
    sent_kind = sent.get("kind") or kind.kind
    if sent_kind == kind.kind:
        return
    if is_custom:
        cause = field.invalid("kind", sent_kind, f"must be {kind.kind}")
        name = str(metadata_of(sent).get("name") or "")
        raise errors.invalid(kind.group, sent_kind, name, [cause])
    raise errors.bad_request(
        f'{sent_kind} in version "{kind.version}" cannot be handled as a {kind.kind}: the kind in '
        "the data does not match the URL"
    )
