// Shows the lines of a LogBuffer in a read-only CodeMirror, which renders only what is on the screen.

import { standardKeymap } from "@codemirror/commands";
import { EditorState } from "@codemirror/state";
import { Decoration, EditorView, keymap, MatchDecorator, ViewPlugin } from "@codemirror/view";
import { commonExtensions } from "../editor/look.js";
import { byTime, readable } from "./buffer.js";

const COLOURS = 5;
const NEAR_END = 40;  // pixels
const TOLERATED_DISORDER = 2000;  // lines of several containers are sorted again if one arrives this late

const colourOf = (name) => [...name].reduce((total, letter) => total + letter.charCodeAt(0), 0) % COLOURS;
const prefixes = new MatchDecorator({
  regexp: /^\[[\w.-]+\/[\w-]+\]/g,
  decoration: ([prefix]) => Decoration.mark({ class: `source source-${colourOf(prefix)}` }),
});
const colouredPrefixes = ViewPlugin.define((view) => ({
  marks: prefixes.createDeco(view),
  update(update) { this.marks = prefixes.updateDeco(update, this.marks); },
}), { decorations: (plugin) => plugin.marks });

// CodeMirror would also scroll the window to show the end of the log, away from the filter.
const scrollOnlyTheLog = EditorView.scrollHandler.of(({ scrollDOM }, _, { y }) => {
  if (y === "end") scrollDOM.scrollTop = scrollDOM.scrollHeight;
  return y === "end";
});

// Returns the texts of lines, with a mark where a container's next run begins. `runs` has the last run of each source.
function format(lines, hasPrefixes, runs) {
  return lines.map(({ source, run, text }) => {
    const mark = (runs.get(source) ?? run) === run ? "" : `──── ${source} has started again ────\n`;
    runs.set(source, run);
    return `${mark}${hasPrefixes ? `[${source}] ` : ""}${readable(text)}`;
  });
}

export class LogViewer {
  #shown = {};  // what the document contains
  #followsEnd = true;  // until the user scrolls up
  #lastPosition = 0;

  constructor(parent) {
    const extensions = [
      commonExtensions("Log"), EditorState.readOnly.of(true), EditorView.lineWrapping, keymap.of(standardKeymap),
      EditorView.contentAttributes.of({ inputmode: "none" }), colouredPrefixes, scrollOnlyTheLog,
    ];
    this.view = new EditorView({ parent, extensions });
    this.view.scrollDOM.addEventListener("scroll", () => this.#noticeScrolling());
  }

  #noticeScrolling() {
    const { scrollTop, scrollHeight, clientHeight } = this.view.scrollDOM;
    if (scrollTop + clientHeight > scrollHeight - NEAR_END) this.#followsEnd = true;
    else if (scrollTop < this.#lastPosition) this.#followsEnd = false;
    this.#lastPosition = scrollTop;
  }

  // Brings the document up to date, by appending to it if possible. Returns the number of lines that it shows.
  // `options` are the text that lines must contain, whether they name their source,
  // and the time after which they begin.
  show(buffer, options) {
    const { filter, hasPrefixes, after } = options;
    const isWanted = (line) => (!after || line.time > after)
      && (!filter || readable(line.text).toLowerCase().includes(filter.toLowerCase()));
    const version = JSON.stringify([buffer.generation, options]);
    const isLate = (line) => Date.parse(line.time) < Date.parse(this.#shown.lastTime) - TOLERATED_DISORDER;
    const canAppend = version === this.#shown.version
      && !(hasPrefixes && buffer.lines.slice(this.#shown.read).some(isLate));
    const kept = canAppend ? this.#shown : { read: 0, end: 0, count: 0, runs: new Map() };
    const lines = buffer.lines.slice(kept.read);
    if (hasPrefixes) lines.sort(byTime);
    const complete = format(lines.filter(isWanted), hasPrefixes, kept.runs);
    const unfinished = format(buffer.unfinishedLines.filter(isWanted), hasPrefixes, new Map(kept.runs));
    const added = complete.length ? `${complete.join("\n")}\n` : "";
    this.#replaceFrom(kept.end, added + unfinished.join("\n"));
    this.#shown = {
      version, read: buffer.lines.length, end: kept.end + added.length, count: kept.count + complete.length,
      lastTime: lines.at(-1)?.time ?? kept.lastTime, runs: kept.runs,
    };
    return this.#shown.count + unfinished.length;
  }

  #replaceFrom(from, insert) {
    const effects = this.#followsEnd ? EditorView.scrollIntoView(from + insert.length, { y: "end" }) : [];
    this.view.dispatch({ changes: { from, to: this.view.state.doc.length, insert }, effects });
  }
}
