// A terminal in a container: exec over a WebSocket, in the protocol v5.channel.k8s.io. The first byte of a message is its channel.

import { read, socket } from "../core/api.js";
import { button, element } from "../core/dom.js";
import { byId, pathOf } from "../core/kinds.js";
import { Screen } from "../core/screen.js";

const PROTOCOL = "v5.channel.k8s.io";
const [INPUT, OUTPUT, ERRORS, RESULT, RESIZE] = [0, 1, 2, 3, 4];
const SHELL = "sh";
const ARROWS = { ArrowUp: "A", ArrowDown: "B", ArrowRight: "C", ArrowLeft: "D", Home: "H", End: "F" };
const KEYS = { Enter: "\r", Backspace: "\x7f", Tab: "\t", Escape: "\x1b", Delete: "\x1b[3~", PageUp: "\x1b[5~", PageDown: "\x1b[6~", Insert: "\x1b[2~" };

// Returns the sequence that a key sends, or undefined if the key types text or is handled by the browser.
export function sent(event, arrowsAsKeypad) {
  if (event.metaKey || (event.ctrlKey && event.shiftKey)) return undefined;
  if (ARROWS[event.key]) return `\x1b${arrowsAsKeypad ? "O" : "["}${ARROWS[event.key]}`;
  if (event.key === "Tab" && event.shiftKey) return "\x1b[Z";
  if (KEYS[event.key]) return KEYS[event.key];
  if (event.ctrlKey && /^[a-z@[\\\]^_ ]$/i.test(event.key)) return String.fromCharCode(event.key.toUpperCase().charCodeAt(0) & 31);
  if (event.altKey && event.key.length === 1) return `\x1b${event.key}`;
  return undefined;
}

class Terminal {
  constructor(pod, signal) {
    Object.assign(this, { pod, signal, columns: 80, rows: 24 });
    this.paper = element("pre", { class: "terminal", onclick: () => document.getSelection().isCollapsed && this.keys.focus() });
    // Phones show their keyboard only for an input field.
    this.keys = element("textarea", { class: "unseen", "data-keys": true, "aria-label": "Terminal. F6 leaves it", autocapitalize: "off", autocomplete: "off", spellcheck: "false",
      onkeydown: (event) => this.key(event), oninput: () => this.typed(), onpaste: (event) => this.paste(event) });
    const names = [...pod.spec.containers, ...(pod.spec.ephemeralContainers ?? [])].map((each) => each.name);
    this.container = element("select", { "aria-label": "Container" }, names.map((name) => element("option", { value: name }, name)));
    this.command = element("input", { value: SHELL, "aria-label": "Command" });
    this.state = element("p", { class: "legend", role: "status" });
    this.bar = element("form", { class: "bar", onsubmit: (event) => { event.preventDefault(); this.open(); } },
      this.container, this.command, element("button", {}, "Connect again"), element("small", {}, "F6 leaves the terminal."));
    new ResizeObserver(() => this.measure()).observe(this.paper);
  }

  open() {
    this.link?.close();
    this.screen = new Screen(this.columns, this.rows, (response) => this.send(INPUT, response));
    const query = new URLSearchParams({ container: this.container.value, stdin: "true", stdout: "true", tty: "true" });
    for (const word of this.command.value.split(/\s+/).filter(Boolean)) query.append("command", word);
    const link = socket(`${pathOf(byId("pods"), this.pod.metadata.namespace, this.pod.metadata.name, "exec")}?${query}`, [PROTOCOL], this.signal);
    const decoder = new TextDecoder();
    this.state.textContent = "Connecting…";
    this.link = link;
    this.ended = "";
    link.binaryType = "arraybuffer";
    link.onopen = () => { this.state.textContent = "Connected."; this.measure(true); this.keys.focus({ preventScroll: true }); };
    link.onmessage = ({ data }) => {
      if (link !== this.link) return;
      const [channel, rest] = [new Uint8Array(data)[0], data.slice(1)];
      if (channel === OUTPUT || channel === ERRORS) this.show(decoder.decode(rest, { stream: true }));
      else if (channel === RESULT) this.ended = result(new TextDecoder().decode(rest));
    };
    link.onclose = async () => {
      const text = this.ended || await this.whyClosed(query.get("container"));
      if (link === this.link) this.state.textContent = text;
    };
    this.draw();
  }

  // Browsers do not report why a WebSocket was refused, so infer the reason from the pod's current status.
  async whyClosed(container) {
    try {
      const { status = {} } = await read(pathOf(byId("pods"), this.pod.metadata.namespace, this.pod.metadata.name), { signal: this.signal });
      const statuses = [...(status.containerStatuses ?? []), ...(status.ephemeralContainerStatuses ?? [])];
      const { running, waiting, terminated } = statuses.find((each) => each.name === container)?.state ?? {};
      if (running) return "The connection has closed. You may lack the permission for exec, or the container may have no such command.";
      const reason = (waiting ?? terminated)?.reason ?? status.phase;
      return `The container ${container} does not run (${reason}), so it has no terminal.`;
    } catch (error) {
      return `The connection has closed: ${error.message}`;
    }
  }

  send(channel, text) {
    if (this.link?.readyState !== WebSocket.OPEN || !text) return;
    const bytes = new TextEncoder().encode(text);
    const message = new Uint8Array(bytes.length + 1);
    message[0] = channel;
    message.set(bytes, 1);
    this.link.send(message);
  }

  key(event) {
    if (event.key === "F6") return this.command.focus();
    if (event.isComposing) return undefined;
    const text = sent(event, this.screen.modes.has("?1"));
    if (text === undefined) return undefined;
    event.preventDefault();
    return this.send(INPUT, text);
  }

  typed() {
    this.send(INPUT, this.keys.value);
    this.keys.value = "";
  }

  paste(event) {
    event.preventDefault();
    const text = event.clipboardData.getData("text").replace(/\r?\n/g, "\r");
    this.send(INPUT, this.screen.modes.has("?2004") ? `\x1b[200~${text}\x1b[201~` : text);
  }

  // Computes the screen size in characters, and sends it to the container when it changes.
  measure(always = false) {
    const probe = element("span", {}, "0".repeat(10));
    this.paper.append(probe);
    const { width, height } = probe.getBoundingClientRect();
    probe.remove();
    if (!width) return;
    const columns = Math.max(20, Math.floor((this.paper.clientWidth - 16) / (width / 10)));
    const rows = Math.max(5, Math.floor((this.paper.clientHeight - 16) / (height * 1.2)));
    if (!always && columns === this.columns && rows === this.rows) return;
    Object.assign(this, { columns, rows });
    if (!this.screen) return;
    this.screen.resize(columns, rows);
    this.send(RESIZE, JSON.stringify({ Width: columns, Height: rows }));
    this.draw();
  }

  show(text) {
    this.screen.write(text);
    this.drawing ??= requestAnimationFrame(() => { this.drawing = undefined; this.draw(); });
  }

  draw() {
    const { past, lines, x, y, modes } = this.screen;
    const cursor = modes.has("?25") ? y : -1;
    this.paper.replaceChildren(...past.map((row) => drawn(row, -1)), ...lines.map((row, number) => drawn(row, number === cursor ? x : -1)));
    this.paper.scrollTop = this.paper.scrollHeight;
  }
}

// One line, with a span for each run of the same style.
function drawn(row, cursor) {
  const made = element("div");
  let run = { style: undefined, text: "" };
  const end = () => run.text && made.append(run.style ? element("span", { class: run.style }, run.text) : run.text);
  row.forEach(({ text, style }, index) => {
    const whole = index === cursor ? `${style} cursor` : style;
    if (whole !== run.style) { end(); run = { style: whole, text: "" }; }
    run.text += text;
  });
  end();
  return made;
}

function result(text) {
  try {
    const { status, message } = JSON.parse(text);
    return status === "Success" ? "The command has exited." : message;
  } catch {
    return text;
  }
}

export function terminal(box, kind, pod, signal) {
  const made = new Terminal(pod, signal);
  box.append(made.bar, made.state, made.paper, made.keys);
  made.measure();
  made.open();
}
