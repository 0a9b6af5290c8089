// Small components and hooks that several views use.

import { signal } from "@preact/signals";
import { useEffect, useErrorBoundary } from "preact/hooks";
import { Chip, html } from "shared/html.js";
import { Loaded, Notice, useLive } from "shared/live.js";
import { byKind } from "../core/kinds.js";
import { stateOf } from "../core/pods.js";
import { toObject } from "../core/route.js";

// The outcome of the last action, which stays at the top of the page until the user goes elsewhere.
export const announcement = signal();
export const announce = (text, tone = "good") => { announcement.value = { text, tone }; };

export function useTitle(title) {
  useEffect(() => { document.title = `${title} · Hardway`; }, [title]);
}

export const ObjectLink = ({ kind, object, children }) =>
  html`<a href=${toObject(kind, object)}>${children ?? object.metadata.name}</a>`;

// Links to the object that a reference names, if the API has its kind.
export function ReferenceLink({ to: { apiVersion = "v1", kind, namespace, name } }) {
  const known = byKind(apiVersion, kind);
  const text = `${kind} ${name}`;
  return known ? html`<${ObjectLink} kind=${known} object=${{ metadata: { namespace, name } }}>${text}<//>` : text;
}

export function PodState({ pod }) {
  const { word, tone } = stateOf(pod);
  return html`<${Chip} tone=${tone}>${word}<//>`;
}

// A custom resource may have anything in a well-known field, and that must not break the rest of the page.
export function Isolated({ children }) {
  const [error, reset] = useErrorBoundary();
  useEffect(() => { if (error) reset(); }, [children]);
  return error ? html`<${Notice} state="failed" title="Could not show this part." error=${error} />` : children;
}

// Returns a component whose module is loaded on first use, because the editor and the terminal are large.
export const lazy = (what, load, name) => (properties) => {
  const live = useLive(async (publish) => {
    publish(await load());
    await new Promise(() => {});  // a module never changes
  }, []);
  return html`<${Loaded} live=${live} what=${what}>${(module) => html`<${module[name]} ...${properties} />`}<//>`;
};
