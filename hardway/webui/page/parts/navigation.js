// The header, with the boxes for a kind and a namespace, and the menu of kinds.

import { useEffect, useRef } from "preact/hooks";
import { html } from "shared/html.js";
import { ThemeButton } from "shared/theme.js";
import { byId, byName, discover, listable, listPath } from "../core/kinds.js";
import { commandLine, link, namespace, route, settings } from "../core/route.js";
import { useList } from "../core/watch.js";
import { announce } from "./basics.js";

const OFTEN_USED = [
  "pods", "deployments.apps", "statefulsets.apps", "daemonsets.apps", "jobs.batch", "cronjobs.batch", "services",
  "ingresses.networking.k8s.io", "configmaps", "secrets", "persistentvolumeclaims", "events", "namespaces", "nodes",
];
const BUILT_IN_GROUP = /^$|\.k8s\.io$|^(apps|batch|autoscaling|policy)$/;
const isWide = () => matchMedia("(min-width: 50rem)").matches;

function KindBox() {
  async function go(input) {
    const text = input.value;
    if (!byName(text)) await discover().catch(() => {});  // its definition may be new; the page reports an outage
    if (input.value !== text) return undefined;
    const kind = byName(text);
    if (!kind) return announce(`The API has no kind ${text}.`, "bad");
    input.value = "";
    location.hash = link("list", [kind.id]);
  }
  function submit(event) {
    event.preventDefault();
    if (event.target.elements.go.value) go(event.target.elements.go);
  }
  return html`
    <form id="jump" onSubmit=${submit}>
      <input id="go" list="kinds" placeholder="kind, such as po" aria-label="Go to a kind (key g)" autocomplete="off"
        spellcheck=${false} onChange=${({ target }) => byId(target.value) && go(target)} />
      <datalist id="kinds">${listable().map((kind) => html`<option value=${kind.id}>${kind.kind}</option>`)}</datalist>
    </form>`;
}

// A user who may not list the namespaces gets no suggestions, and types the name.
function NamespaceBox() {
  const { value: namespaces = [] } = useList(byId("namespaces") && listPath("namespaces"));
  const input = useRef();
  useEffect(() => {
    if (document.activeElement !== input.current) input.current.value = namespace.value;
  }, [namespace.value]);
  function choose() {
    const { view, parts, query } = route.value;
    const ns = input.current.value.trim();
    location.hash = view === "object" ? link("list", [parts[0]], { ns }) : link(view, parts, { ...query, ns });
  }
  return html`
    <input id="namespace" ref=${input} list="namespaces" placeholder="all namespaces" aria-label="Namespace"
      autocomplete="off" autocapitalize="off" spellcheck=${false} onChange=${choose} />
    <datalist id="namespaces">${namespaces.map(({ metadata }) => html`<option value=${metadata.name} />`)}</datalist>`;
}

export const Header = () => html`
  <header>
    <h1><a href=${link("")}>Hardway</a></h1>
    <${KindBox} />
    <${NamespaceBox} />
    <a class="button" href=${link("new")}>Create</a>
    ${settings.value.hasConsole && html`
      <a class="button" href="console" target="_blank" title="Shows the hosts. Start it with: ${commandLine("hardway", "console")}">
        Console
      </a>`}
    <${ThemeButton} />
  </header>`;

// A long name, such as ValidatingAdmissionPolicyBinding, may break before each of its words.
const breakable = (name) => name.split(/(?=[A-Z][a-z])/).map((word) => html`<wbr />${word}`);

function MenuGroup({ title, kinds }) {
  const item = (kind) => html`
    <li key=${kind.id}>
      <a href=${link("list", [kind.id])} title=${kind.id}
        aria-current=${kind.id === route.value.parts[0] ? "page" : undefined}>
        ${breakable(kind.kind)}
      </a>
    </li>`;
  return kinds.length > 0 && html`<h2>${title}</h2><ul>${kinds.map(item)}</ul>`;
}

export function Menu() {
  const menu = useRef();
  useEffect(() => { menu.current.open = isWide(); }, []);
  const others = listable().filter((kind) => !OFTEN_USED.includes(kind.id))
    .sort((one, other) => one.kind.localeCompare(other.kind));
  const closeOnPhone = (event) => { if (event.target.closest("a") && !isWide()) menu.current.open = false; };
  return html`
    <nav aria-label="Kinds">
      <details id="menu" ref=${menu} onClick=${closeOnPhone}>
        <summary>Kinds</summary>
        <${MenuGroup} title="Often used" kinds=${OFTEN_USED.map(byId).filter(Boolean)} />
        <${MenuGroup} title="Custom" kinds=${others.filter((kind) => !BUILT_IN_GROUP.test(kind.group))} />
        <${MenuGroup} title="Others" kinds=${others.filter((kind) => BUILT_IN_GROUP.test(kind.group))} />
      </details>
    </nav>`;
}
