// The view of one object: its state and related objects, its YAML, its logs, and a terminal.

import { useRef } from "preact/hooks";
import { html } from "shared/html.js";
import { Loaded } from "shared/live.js";
import { Age } from "shared/time.js";
import { ActionButtons } from "../actions/buttons.js";
import { selectorOf } from "../core/facts.js";
import { route, toList, toObject } from "../core/route.js";
import { useObject } from "../core/watch.js";
import { Isolated, lazy, useTitle } from "../parts/basics.js";
import { Cause } from "../parts/cause.js";
import { Usage } from "../parts/charts.js";
import { Data } from "../parts/data.js";
import { Details, Facts } from "../parts/details.js";
import { Events } from "../parts/events.js";
import { Family } from "../parts/family.js";
import { Related } from "../parts/related.js";
import { Conditions, Containers } from "../parts/status.js";

const MOST_LABELS = 30;
const STATE_PARTS = [Cause, Facts, Containers, Related, Conditions, Data, Events, Usage, Details, Family];

const StateTab = ({ kind, object }) =>
  STATE_PARTS.map((Part) => html`<${Isolated}><${Part} kind=${kind} object=${object} /><//>`);

const isPod = (kind) => kind.id === "pods";
// A tab that `stays` is only hidden when the user chooses another one, and outlives its object.
const TABS = {
  "": { title: "State", Content: StateTab },
  yaml: {
    title: "YAML",
    Content: lazy("the editor", () => import("../editor/edit.js"), "YamlTab"),
    outlivesObject: true,  // because it may contain the user's text
  },
  logs: {
    title: "Logs",
    Content: lazy("the log viewer", () => import("../logs/logs.js"), "LogsTab"),
    appliesTo: (kind, object) => isPod(kind) || (kind.namespaced && selectorOf(object)),
    stays: true,
  },
  terminal: {
    title: "Terminal",
    Content: lazy("the terminal", () => import("../terminal/terminal.js"), "TerminalTab"),
    appliesTo: isPod,
    stays: true,
  },
};

function Heading({ kind, object }) {
  const { labels = {}, creationTimestamp, deletionTimestamp, name, namespace } = object.metadata;
  const label = ([key, value]) =>
    html` <a class="chip" href=${toList(kind, namespace, `${key}=${value}`)}>${key}=${value}</a>`;
  return html`
    <div class="bar" id="actions"><h2>${name}</h2><${ActionButtons} kind=${kind} object=${object} /></div>
    <p id="about" class="legend">
      ${creationTimestamp && html`Created <${Age} since=${creationTimestamp} /> ago.`}
      ${deletionTimestamp && html` <strong class="busy">It is being deleted.</strong>`}
      ${Object.entries(labels).slice(0, MOST_LABELS).map(label)}
    </p>`;
}

function Page({ kind, namespace, name, object }) {
  const [last, staying] = [useRef(), useRef(new Set()).current];
  last.current = object ?? last.current;
  const applies = (id) => (object ? TABS[id].appliesTo?.(kind, object) ?? true : !TABS[id].stays);
  const tabs = Object.keys(TABS).filter((id) => staying.has(id) || applies(id));
  const chosen = tabs.find((id) => id === route.value.query.tab) ?? "";
  if (TABS[chosen].stays) staying.add(chosen);
  const absence = last.current ? `${kind.kind} ${name} has been deleted.` : `There is no ${kind.kind} ${name}.`;
  const link = (id) => html`
    <a href=${toObject(kind, { metadata: { namespace, name } }, { tab: id })}
      aria-current=${id === chosen ? "page" : undefined}>${TABS[id].title}</a>`;
  function content([id, { Content, stays, outlivesObject = stays }]) {
    const isMounted = staying.has(id) || (id === chosen && (object || outlivesObject));
    return html`
      <div key=${id} hidden=${id !== chosen}>
        ${isMounted && html`
          <${Content} key=${outlivesObject || object.metadata.uid} kind=${kind} namespace=${namespace} name=${name}
            object=${stays ? last.current : object} isDeleted=${!object} isShown=${id === chosen} />`}
      </div>`;
  }
  return html`
    <div>
      ${object
        ? html`<${Isolated}><${Heading} kind=${kind} object=${object} /><//>`
        : html`<p class="notice empty" role="status">${absence}</p>`}
    </div>
    ${last.current && html`<nav class="tabs" aria-label="Parts">${tabs.map(link)}</nav>`}
    <div>${Object.entries(TABS).map(content)}</div>`;
}

export function ObjectView({ kind, namespace, name }) {
  useTitle(`${name} · ${kind.kind}`);
  const live = useObject(kind, namespace, name);
  const page = (object) => html`<${Page} kind=${kind} namespace=${namespace} name=${name} object=${object} />`;
  return html`
    <p class="legend">
      <a href=${toList(kind, namespace)}>${kind.kind}</a>
      ${namespace && ` in ${namespace}`}
    </p>
    <${Loaded} live=${live} what="the ${kind.kind} ${name}">${page}<//>`;
}
