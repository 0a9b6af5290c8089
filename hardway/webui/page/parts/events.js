// The events about one object, newest first.

import { observe } from "../core/api.js";
import { age, element, table } from "../core/dom.js";
import { byId, pathOf } from "../core/kinds.js";

const seenAt = (event) => event.series?.lastObservedTime ?? event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp;
export const newestFirst = (events) => [...events].sort((one, other) => Date.parse(seenAt(other)) - Date.parse(seenAt(one)));

export const eventRow = (event) => [age(seenAt(event)), element("span", { class: event.type === "Warning" ? "bad" : "" }, event.reason),
  `${event.message ?? ""}${(event.count ?? event.series?.count ?? 1) > 1 ? ` (×${event.count ?? event.series.count})` : ""}`];

export const eventTable = (events) => (events.length
  ? table(["Age", "Reason", "Message"], newestFirst(events).map(eventRow), { label: "Events" })
  : element("p", { class: "legend" }, "None. The apiserver deletes old events."));

// Calls `show` with the object's events after each change.
export function observeEvents({ metadata }, signal, show) {
  const query = new URLSearchParams({ fieldSelector: `involvedObject.uid=${metadata.uid}` });
  observe(`${pathOf(byId("events"), metadata.namespace)}?${query}`, signal, show, () => show([]));
}
