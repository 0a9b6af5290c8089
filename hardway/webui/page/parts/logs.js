// Live logs of a pod, or of all pods of a workload together. Each pod has its own connection, colour and prefix.

import { observe, send, socket } from "../core/api.js";
import { button, element, pause } from "../core/dom.js";
import { byId, pathOf } from "../core/kinds.js";

const TAIL = 500;
const MOST = 5000;  // the maximum number of lines to keep
const COLOURS = 6;
const RETRY = 3000;

const query = (options) => new URLSearchParams(Object.entries(options).filter(([, value]) => value));

// Removes terminal escape sequences, such as colours, from a text.
export const plain = (text) => text.replace(/\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\))/g, "");

// Returns the last lines of a container's log, as text.
export async function lastLines(pod, container, previous, signal, count = 20) {
  const path = pathOf(byId("pods"), pod.metadata.namespace, pod.metadata.name, "log");
  return plain(await (await send(`${path}?${query({ container, previous, tailLines: count })}`, { accept: "*/*", signal })).text());
}

// Returns a pod's containers with their states. A container's key changes when it restarts.
function containersOf(pod) {
  const { initContainerStatuses = [], containerStatuses = [] } = pod.status ?? {};
  return [...initContainerStatuses, ...containerStatuses].map(({ name, state = {}, restartCount }) => ({
    pod, name, restartCount, key: `${pod.metadata.uid}/${name}/${restartCount}`,
    runs: Boolean(state.running), started: Boolean(state.running || state.terminated), waits: state.waiting?.reason ?? "not started",
  }));
}

class Logs {
  constructor(signal) {
    Object.assign(this, { signal, sources: new Map(), waiting: [], colour: 0, all: [] });
    this.container = element("select", { "aria-label": "Container", onchange: () => this.restart() }, element("option", { value: "" }, "all containers"));
    this.previous = element("input", { type: "checkbox", onchange: () => this.restart() });
    this.filter = element("input", { id: "filter", type: "search", placeholder: "only lines with", "aria-label": "Filter (key /)", oninput: () => this.sift() });
    this.lines = element("pre", { class: "log", tabindex: 0, role: "log", "aria-label": "Log" });
    this.problem = element("p", { class: "problem", role: "alert" });
    this.silent = element("p", { class: "legend" });
    this.bar = element("div", { class: "bar" }, this.container, this.filter, element("label", { class: "switch" }, this.previous, "before the last restart"),
      button("Save as file", () => this.save()), button("Clear", () => this.lines.replaceChildren()));
  }

  // Opens the logs of new containers, and closes the logs of pods that no longer exist.
  follow(pods) {
    this.problem.textContent = "";
    this.all = pods.flatMap(containersOf);
    const known = [...this.container.options].map((option) => option.value);
    const names = [...new Set(this.all.map((each) => each.name))].filter((name) => !known.includes(name));
    this.container.append(...names.map((name) => element("option", { value: name }, name)));
    const chosen = this.all.filter(({ name }) => !this.container.value || this.container.value === name);
    const wanted = chosen.filter((each) => (this.previous.checked ? each.restartCount > 0 : each.started));
    const silent = chosen.filter((each) => !wanted.includes(each)).map((each) => `${each.pod.metadata.name} ${each.name}: ${this.previous.checked ? "no restart" : each.waits}`);
    this.silent.textContent = silent.length ? `Without a log: ${silent.join("; ")}` : "";
    this.lines.classList.toggle("several", chosen.length > 1);  // lines show their source only if there are several
    const gone = [...this.sources.keys()].filter((key) => !pods.some((pod) => key.startsWith(pod.metadata.uid)));
    for (const key of gone) { this.sources.get(key).abort(); this.sources.delete(key); }
    for (const each of wanted.filter(({ key }) => !this.sources.has(key))) {
      const source = new AbortController();
      this.sources.set(each.key, source);
      this.run(each, AbortSignal.any([source.signal, this.signal]), this.colour++ % COLOURS);
    }
  }

  restart() {
    for (const source of this.sources.values()) source.abort();
    this.sources.clear();
    this.lines.replaceChildren();
    this.follow([...new Set(this.all.map((each) => each.pod))]);
  }

  // Reconnects if the connection closes while the container is still running, without repeating lines that were already shown.
  async run({ pod, name, key }, signal, colour) {
    const path = pathOf(byId("pods"), pod.metadata.namespace, pod.metadata.name, "log");
    const previous = this.previous.checked;
    let since = "";
    do {
      const options = { container: name, timestamps: true, follow: !previous, previous, ...(since ? { sinceTime: since } : { tailLines: TAIL }) };
      since = await this.read(`${path}?${query(options)}`, signal, since, (text) => this.add(`${pod.metadata.name} ${name}`, text, colour));
      await pause(RETRY, signal);
    } while (!signal.aborted && !previous && this.all.some((each) => each.key === key && each.runs));
  }

  // Reads from one connection until it closes. Returns the timestamp of its last line.
  read(path, signal, since, add) {
    return new Promise((resolve) => {
      const decoder = new TextDecoder();
      const open = socket(path, ["binary.k8s.io"], signal);
      let [rest, last] = ["", since];
      open.binaryType = "arraybuffer";
      open.onmessage = ({ data }) => {
        const parts = (rest + (typeof data === "string" ? data : decoder.decode(data, { stream: true }))).split("\n");
        rest = parts.pop();
        for (const line of parts) {
          const [, time, text] = /^(\S+) ?(.*)$/.exec(line) ?? [];
          if (time === undefined || (since && time <= since)) continue;
          last = time;
          if (!signal.aborted) add(plain(text));
        }
      };
      open.onclose = () => resolve(last);
    });
  }

  // Lines are drawn together, once per frame.
  add(source, text, colour) {
    if (!this.waiting.length) requestAnimationFrame(() => this.flush());
    this.waiting.push(element("span", { class: "line", hidden: !this.passes(`${source} ${text}`) }, element("b", { class: `source-${colour}` }, `${source} `), `${text}\n`));
  }

  flush() {
    const { scrollTop, scrollHeight, clientHeight } = this.lines;
    const atEnd = scrollTop + clientHeight > scrollHeight - 40;
    this.lines.append(...this.waiting.splice(0));
    while (this.lines.childElementCount > MOST) this.lines.firstElementChild.remove();
    if (atEnd) this.lines.scrollTop = this.lines.scrollHeight;
  }

  passes(text) {
    return text.toLowerCase().includes(this.filter.value.toLowerCase());
  }

  sift() {
    for (const line of this.lines.children) line.hidden = !this.passes(line.textContent);
  }

  save() {
    const url = URL.createObjectURL(new Blob([this.lines.textContent], { type: "text/plain" }));
    element("a", { href: url, download: "log.txt" }).click();
    setTimeout(() => URL.revokeObjectURL(url), 1000);
  }
}

// `pods` is the API path that lists the pods.
export function logs(box, pods, signal) {
  const made = new Logs(signal);
  box.append(made.bar, made.problem, made.silent, made.lines);
  observe(pods, signal, (found) => made.follow(found), (error) => { made.problem.textContent = error.message; });
}
