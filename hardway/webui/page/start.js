// Starts the page: the header, the menu of kinds, and the view that the URL selects.

import { render } from "preact";
import { html, Prose } from "shared/html.js";
import { Loaded, Notice, polling, useLive } from "shared/live.js";
import { closeDialog, OpenDialog } from "./actions/dialog.js";
import { askServer, keepCheckingApi, outage, untilOutage } from "./core/api.js";
import { byId, discover } from "./core/kinds.js";
import { route, settings } from "./core/route.js";
import { announcement, Isolated, lazy } from "./parts/basics.js";
import { Header, Menu } from "./parts/navigation.js";
import { List } from "./views/list.js";
import { ObjectView } from "./views/object.js";
import { Overview } from "./views/overview.js";

const DISCOVERY_INTERVAL = 30_000;
const UNKNOWN_KIND_INTERVAL = 2000;
const Create = lazy("the editor", () => import("./editor/create.js"), "Create");

// The definition of a kind may be new, or about to be created, so this asks the API again.
function UnknownKind({ id }) {
  const live = useLive(polling(discover, UNKNOWN_KIND_INTERVAL), []);
  return html`
    <${Loaded} live=${live} what="the kind">
      ${() => html`<p class="notice empty">The API has no kind ${id}.</p>`}
    <//>`;
}

function View({ view, parts: [id, namespace = "", name], query }) {
  if (view === "new") return html`<${Create} key=${query.kind} />`;
  if (view !== "list" && view !== "object") return html`<${Overview} />`;
  const kind = byId(id);
  if (!kind) return html`<${UnknownKind} id=${id} />`;
  if (view === "list" || !name) return html`<${List} key=${id} kind=${kind} />`;
  return html`<${ObjectView} key="${id}/${namespace}/${name}" kind=${kind} namespace=${namespace} name=${name} />`;
}

function Messages() {
  const said = announcement.value;
  return html`
    <div id="outage">
      ${outage.value && html`
        <${Notice} state="outdated" title="The API server does not respond." error=${outage.value} />`}
    </div>
    <div id="said" role="status">${said && html`<p class=${said.tone}><${Prose} text=${said.text} /></p>`}</div>`;
}

async function readKinds(abort) {
  settings.value = await askServer("settings", { abort });
  return discover(untilOutage(abort));
}

const focusView = () => document.getElementById("view").focus({ preventScroll: true });

function App() {
  const kinds = useLive(polling(readKinds, DISCOVERY_INTERVAL), []);
  // Each view reports its own failures, so the kinds need not be marked as outdated.
  const live = kinds.value ? { value: kinds.value } : kinds;
  const place = route.value;
  return html`
    <button id="skip" type="button" onClick=${focusView}>Skip to the content</button>
    <${Header} />
    <${Messages} />
    <div id="frame">
      <${Menu} />
      <main id="view" tabindex="-1">
        <${Loaded} live=${live} what="the API's kinds">
          ${() => html`<${Isolated}><${View} ...${place} /><//>`}
        <//>
      </main>
    </div>
    <${OpenDialog} />`;
}

// "/" focuses the filter and "g" the box for kinds, unless the user is typing.
addEventListener("keydown", (event) => {
  const isTyping = event.target.closest("input, textarea, select, dialog, [contenteditable=true]");
  const target = document.getElementById({ "/": "filter", g: "go" }[event.key]);
  if (!target || isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  target.focus();
});

addEventListener("hashchange", () => {
  announcement.value = undefined;
  closeDialog();
  scrollTo(0, 0);
  focusView();
});

keepCheckingApi();
render(html`<${App} />`, document.body);
