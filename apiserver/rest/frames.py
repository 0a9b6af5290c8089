"""The frames of a watch. Events, bookmarks and errors all get the media type that was negotiated."""

from __future__ import annotations

from functools import lru_cache

import orjson

from apimachinery import table
from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.request import protobuf
from apiserver.request.negotiate import TABLE, MediaType
from apiserver.rest import render
from apiserver.storage.watchcache import Entry, Event


@lru_cache(64)
def _name_format(media_type: MediaType, include: table.IncludeObject, first: bool) -> str:
    """Framers of one kind with the same name make the same bytes."""
    return f"{media_type}/{include}/{first}"


class Framer:
    """Makes frames in one media type. `later` makes all but the first, whose Table alone has columns."""

    def __init__(
        self,
        kind: Kind,
        media_type: MediaType,
        include: table.IncludeObject = "Metadata",
        *,
        first: bool = True,
    ) -> None:
        self._kind, self._media_type, self._include, self._first = kind, media_type, include, first
        self.name = _name_format(media_type, include, first)
        self.later = (
            Framer(kind, media_type, include, first=False) if first and media_type.shape == TABLE else self
        )

    def of_event(self, event_type: str, event: Event) -> bytes:
        """If the frame needs a conversion, the event keeps it for all other watchers."""
        if event_type != "DELETED" and not self._media_type.shape:
            assert event.entry is not None
            return self.of_entry(event_type, event.entry)
        key = (event_type, self.name)
        frame = event.frames.get(key)
        if frame is None:
            frame = event.frames[key] = self.of_object(event_type, event.object_for(event_type))
        return frame

    def of_entry(self, event_type: str, entry: Entry) -> bytes:
        if self._media_type.shape:
            return self.of_object(event_type, entry.decoded())
        return self._frame(
            event_type, render.protobuf_of(self._kind, entry) if self._media_type.protobuf else entry.data
        )

    def of_object(self, event_type: str, obj: Object) -> bytes:
        shown = render.shaped(self._kind, obj, self._media_type, self._include)
        if not self._first:
            shown["columnDefinitions"] = None
        return self._frame(event_type, self._encode(shown))

    def of_error(self, status: Object) -> bytes:
        """An error is a Status in every shape."""
        return self._frame("ERROR", self._encode(status))

    def _encode(self, obj: Object) -> bytes:
        return protobuf.write(obj) if self._media_type.protobuf else orjson.dumps(obj)

    def _frame(self, event_type: str, data: bytes) -> bytes:
        if self._media_type.protobuf:
            return protobuf.frame(event_type, data)
        return b'{"type":"%b","object":%b}\n' % (event_type.encode(), data)
