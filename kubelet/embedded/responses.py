"""Reads the small responses of registries: tokens and errors. Each function closes its response."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping
from typing import Any

import httpx

LARGEST_BODY = 1 << 20
LONGEST_MESSAGE = 1000  # it goes into events, and into the pod's status


async def small_json(response: httpx.Response) -> Mapping[str, Any]:
    """The JSON object in the body; an empty one for any other body. Raises httpx.HTTPError."""
    body = bytearray()
    async with contextlib.aclosing(response):
        async for part in response.aiter_bytes():
            body += part
            if len(body) > LARGEST_BODY:
                return {}
    try:
        document = json.loads(body)
    except ValueError, RecursionError:
        return {}
    return document if isinstance(document, dict) else {}


def public_url(response: httpx.Response) -> httpx.URL:
    """The URL without its query, which has the signature after a redirect to an object store."""
    return response.url.copy_with(query=None)


async def describe(response: httpx.Response) -> str:
    """The status of an unwanted response, and the registry's own words (distribution-spec, "Error Codes")."""
    status = f"{response.status_code} {response.reason_phrase}".strip()
    text = f"unexpected status from {response.request.method} request to {public_url(response)}: {status}"
    try:
        errors = (await small_json(response)).get("errors")
    except httpx.HTTPError:
        return text
    if not isinstance(errors, list):
        return text
    words = "; ".join(_words_of(each) for each in errors if isinstance(each, dict))
    printable = "".join(each if each.isprintable() else " " for each in words[:LONGEST_MESSAGE])
    return f"{text}: {printable}" if printable else text


def _words_of(error: Mapping[str, Any]) -> str:
    code = str(error.get("code") or "unknown").lower().replace("_", " ")
    return f"{code}: {error.get('message') or 'no message'}"
