// A text editor for manifests, with line numbers, that links API errors to the lines they refer to.

import { button, element } from "../core/dom.js";
import { fieldsIn, lineOf } from "../core/text.js";

export class Editor {
  // `save` is called with the text. Any error that it throws is displayed.
  constructor(text, word, save) {
    this.numbers = element("pre", { class: "numbers", "aria-hidden": "true" });
    this.area = element("textarea", { spellcheck: "false", autocapitalize: "off", wrap: "off", "aria-label": "YAML",
      oninput: () => this.number(), onkeydown: (event) => this.key(event), onscroll: () => { this.numbers.scrollTop = this.area.scrollTop; } });
    this.problems = element("div", { class: "problems", role: "alert" });
    this.saving = button(word, () => this.submit(), { class: "accent", title: "Ctrl+S" });
    this.save = save;
    this.marked = new Set();
    this.element = element("div", { class: "editor" }, this.problems, element("div", { class: "paper" }, this.numbers, this.area));
    this.text = text;
  }

  get text() {
    return this.area.value;
  }

  set text(text) {
    this.area.value = text;
    this.marked.clear();
    this.number();
  }

  number() {
    const count = this.area.value.split("\n").length;
    this.numbers.replaceChildren(...Array.from({ length: count }, (_, line) =>
      element("span", { class: this.marked.has(line) ? "bad" : undefined }, `${line + 1}\n`)));
  }

  // Enter keeps the indentation. Tab is left to the browser, so that the keyboard can leave the field.
  key(event) {
    if ((event.ctrlKey || event.metaKey) && event.key === "s") {
      event.preventDefault();
      this.submit();
    } else if (event.key === "Enter" && !event.shiftKey && !event.isComposing) {
      const { value, selectionStart, selectionEnd } = this.area;
      const line = value.slice(value.lastIndexOf("\n", selectionStart - 1) + 1, selectionStart);
      event.preventDefault();
      this.area.setRangeText(`\n${/^\s*/.exec(line)[0]}`, selectionStart, selectionEnd, "end");
      this.area.blur();
      this.area.focus();  // scrolls to the cursor
      this.number();
    }
  }

  // Selects the value on a line, counted from 0.
  select(line) {
    const lines = this.area.value.split("\n");
    const start = lines.slice(0, line).join("\n").length + (line ? 1 : 0);
    const value = /^[\s-]*(?:[^\s:][^:]*:\s+)?/.exec(lines[line] ?? "")[0].length;
    this.area.focus({ preventScroll: true });
    this.area.setSelectionRange(start + value, start + (lines[line] ?? "").length);
    const height = parseFloat(getComputedStyle(this.area).lineHeight);
    this.area.scrollTop = Math.max(0, (line - 5) * height);
    this.area.scrollIntoView({ block: "nearest" });
  }

  selectField(path) {
    const line = lineOf(this.text, path);
    if (line >= 0) this.select(line);
  }

  submit() {
    return this.refusing(() => this.save(this.text));
  }

  // Runs an action that the API server may reject, allowing only one action at a time.
  async refusing(act) {
    if (this.saving.disabled) return;
    this.saving.disabled = true;
    this.show([]);
    try {
      await act();
    } catch (error) {
      this.refused(error);
    }
    this.saving.disabled = false;
  }

  show(children) {
    this.marked.clear();
    this.problems.replaceChildren(...children);
    this.number();
  }

  // `start` is the first line of the rejected document.
  refused(error, start = 0, text = this.text) {
    const named = error.causes?.length ? error.causes : fieldsIn(error.message, text).map((field) => ({ field }));
    const causes = named.map((cause) => ({ ...cause, line: cause.field ? lineOf(text, cause.field) : -1 }));
    const parsed = /\bline (\d+)/.exec(error.message);
    if (parsed && !causes.length) causes.push({ message: `line ${start + Number(parsed[1])}`, line: Number(parsed[1]) - 1 });
    this.show([element("p", { class: "problem" }, error.message), causes.length > 0 && element("ul", { class: "plain" }, causes.map((cause) => {
      const words = [cause.field, cause.message].filter(Boolean).join(": ");
      return element("li", {}, cause.line < 0 ? words : button(words, () => this.select(start + cause.line), { class: "link" }));
    }))].filter(Boolean));
    for (const cause of causes) if (cause.line >= 0) this.marked.add(start + cause.line);
    this.number();
  }
}
