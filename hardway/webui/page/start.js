// Starts the page: the menu of kinds, the namespace selector, and the view that the URL selects.

import { read, Refused } from "./core/api.js";
import { at, element, pause, say } from "./core/dom.js";
import * as kinds from "./core/kinds.js";
import { current, link } from "./core/route.js";
import { create } from "./views/create.js";
import { list } from "./views/list.js";
import { object } from "./views/object.js";
import { overview } from "./views/overview.js";

const VIEWS = { "": overview, list, object, new: create };
const FIRST = ["pods", "deployments.apps", "statefulsets.apps", "daemonsets.apps", "jobs.batch", "cronjobs.batch", "services",
  "ingresses.networking.k8s.io", "configmaps", "secrets", "persistentvolumeclaims", "events", "namespaces", "nodes"];
const BUILT_IN = /^$|\.k8s\.io$|^(apps|batch|autoscaling|policy)$/;
const WIDE = matchMedia("(min-width: 50rem)");
const REDISCOVER = 30_000;
const REFRESH = 60_000;
const TIMEOUT = 5000;  // for an API response

let navigation = new AbortController();

// ---- the menu ----------------------------------------------------------------------------------

// A long name, such as ValidatingAdmissionPolicyBinding, may break before each of its words.
const breakable = (name) => name.split(/(?=[A-Z][a-z])/).flatMap((word, index) => (index ? [element("wbr"), word] : [word]));

function entry(kind) {
  const ns = kind.namespaced ? at("namespace").value : "";
  return element("li", {}, element("a", { href: link("list", [kind.id], { ns }), "data-kind": kind.id, title: kind.id }, breakable(kind.kind)));
}

function menuPart(title, found) {
  return found.length ? [element("h2", {}, title), element("ul", {}, found.map(entry))] : [];
}

function drawMenu() {
  const listed = kinds.listed().sort((one, other) => one.kind.localeCompare(other.kind));
  const content = [at("namespace").value, ...listed.map((kind) => kind.id)].join(" ");
  if (at("groups").dataset.content === content) return;  // rebuilding the menu would lose the focus
  at("groups").dataset.content = content;
  const first = FIRST.map(kinds.byId).filter(Boolean);
  const custom = listed.filter((kind) => !BUILT_IN.test(kind.group));
  const rest = listed.filter((kind) => BUILT_IN.test(kind.group) && !FIRST.includes(kind.id));
  at("groups").replaceChildren(...menuPart("Often used", first), ...menuPart("Custom", custom), ...menuPart("Others", rest));
  at("kinds").replaceChildren(...listed.map((kind) => element("option", { value: kind.id }, kind.kind)));
  markMenu();
}

function markMenu() {
  const { parts } = current();
  for (const each of at("groups").querySelectorAll("a")) {
    if (each.dataset.kind === parts[0]) each.setAttribute("aria-current", "page");
    else each.removeAttribute("aria-current");
  }
}

async function refreshNamespaces() {
  try {
    const { items } = await read("/api/v1/namespaces");
    at("namespaces").replaceChildren(...items.map((each) => element("option", { value: each.metadata.name })));
  } catch {
    at("namespaces").replaceChildren();  // a user who may not list namespaces types the name
  }
}

// ---- views -------------------------------------------------------------------------------------

// A kind that is missing from the menu may have been added recently.
async function learned(route) {
  if (["list", "object"].includes(route.view) && !kinds.byId(route.parts[0])) {
    await kinds.discover();
    drawMenu();
  }
}

async function draw() {
  navigation.abort();
  navigation = new AbortController();
  const { signal } = navigation;
  const route = current();
  const box = element("div");
  at("view").replaceChildren(box);
  at("said").replaceChildren();
  if (route.query.has("ns")) at("namespace").value = route.query.get("ns");
  markMenu();
  try {
    await learned(route);
    await (VIEWS[route.view] ?? overview)(box, route, signal);
  } catch (error) {
    if (!signal.aborted) box.append(element("p", { class: "problem", role: "alert" }, error.message));
  }
}

function chooseNamespace() {
  const { view, parts, query } = current();
  drawMenu();
  if (view === "object") location.hash = link("list", [parts[0]], { ns: at("namespace").value });
  else location.hash = link(view, parts, { ...Object.fromEntries(query), ns: at("namespace").value });
}

function jump(event) {
  event.preventDefault();
  const [kind] = kinds.matching(at("go").value);
  if (!kind) return say(`The API has no kind ${at("go").value}.`, "bad");
  at("go").value = "";
  location.hash = link("list", [kind.id], { ns: kind.namespaced ? at("namespace").value : "" });
  return undefined;
}

// "/" focuses the filter and "g" focuses the kind selector, unless the user is typing in a field.
function shortcut(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || event.target.closest("input, textarea, select, [data-keys]")) return;
  const target = { "/": at("filter"), g: at("go") }[event.key];
  if (!target) return;
  event.preventDefault();
  target.focus();
}

// A watch on a hung API server looks the same as a watch without changes, so the page also polls periodically.
async function listenToTheApi() {
  for (;;) {
    await pause(TIMEOUT);
    if (document.hidden) continue;
    at("silent").hidden = await read("/version", { signal: AbortSignal.timeout(TIMEOUT) })
      .then(() => true, (error) => error instanceof Refused && error.code < 500);
  }
}

function colours(theme) {
  document.documentElement.dataset.theme = theme;
  at("theme").setAttribute("aria-pressed", String(theme === "dark"));
}

function changeColours() {
  const next = document.documentElement.dataset.theme === "dark" ? "light" : "dark";
  localStorage.setItem("theme", next);
  colours(next);
}

colours(localStorage.getItem("theme") ?? (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light"));
at("menu").open = WIDE.matches;
at("console").hidden = !location.pathname.startsWith("/ui/");  // only the relay knows the console's address
at("skip").addEventListener("click", (event) => { event.preventDefault(); at("view").focus(); });  // "#view" would be a route
at("theme").addEventListener("click", changeColours);
at("namespace").addEventListener("change", chooseNamespace);
at("jump").addEventListener("submit", jump);
at("go").addEventListener("change", () => kinds.byId(at("go").value) && at("jump").requestSubmit());
addEventListener("keydown", shortcut);
addEventListener("hashchange", () => {
  if (!WIDE.matches) at("menu").open = false;
  scrollTo(0, 0);
  at("view").focus({ preventScroll: true });
  draw();
});
setInterval(refreshNamespaces, REFRESH);
listenToTheApi();
setInterval(() => kinds.discover().then(drawMenu, () => {}), REDISCOVER);
try {
  await Promise.all([kinds.discover(), refreshNamespaces()]);
  drawMenu();
} catch (error) {
  say(error.message, "bad");
}
draw();
