// Holds the lines of several containers' logs. Does no I/O.
//
// A line is `{source, run, time, text}`. `run` identifies the run of the container that has written it.
// The API puts the time in front of each line, in a format that sorts as text.

const MOST_LINES = 500_000;
const MOST_CHARACTERS = 64 << 20;
const LONGEST_LINE = 1 << 20;
const OMISSION = " [a part of this line did not fit into the page] ";
const ESCAPE_SEQUENCE = /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\))/g;

// Removes terminal escape sequences, and shows what a carriage return would overwrite as a line of its own.
export const readable = (text) => text.replace(ESCAPE_SEQUENCE, "").replace(/\r+$/gm, "").replaceAll("\r", "\n");

export const timeOf = (raw) => /^\d{4}-\d\d-\d\dT\S+(?= )/.exec(raw)?.[0] ?? "";

function lineOf(source, run, raw) {
  const time = timeOf(raw);
  return { source, run, time, text: time ? raw.slice(time.length + 1) : raw };
}

export const byTime = (one, other) => (one.time < other.time ? -1 : Number(one.time > other.time));

export class LogBuffer {
  lines = [];  // the complete lines, in the order in which they arrived
  dropped = 0;  // how many of the oldest lines were removed to stay within the limits
  generation = 0;  // changes whenever lines are removed
  sources = new Set();
  #characters = 0;
  #unfinished = new Map();  // for each source, its run and the text after its last line break

  constructor(onChange) {
    this.onChange = onChange;
  }

  // A container may exit without ending its last line.
  get unfinishedLines() {
    return [...this.#unfinished].filter(([, { raw }]) => raw).map(([source, { run, raw }]) => lineOf(source, run, raw));
  }

  // Returns a function that adds the next piece of a log that is read from its beginning. This replaces the source's
  // lines from that time on, and keeps older ones, which are from an earlier run or from a file that was rotated.
  open(source, run) {
    this.sources.add(source);
    let start = "";
    return (piece) => {
      if (start === undefined) return this.#add(source, run, piece);
      start += piece;
      if (!start.includes(" ")) return undefined;  // the first timestamp is not complete yet
      this.#forgetFrom(source, timeOf(start));
      this.#add(source, run, start);
      start = undefined;
    };
  }

  #forgetFrom(source, time) {
    const unfinished = this.unfinishedLines.filter((line) => line.source === source);
    this.#unfinished.delete(source);
    this.#keep([...this.lines, ...unfinished].filter((line) => line.source !== source || line.time < time));
  }

  #add(source, run, piece) {
    const raws = ((this.#unfinished.get(source)?.raw ?? "") + piece).split("\n");
    const rest = raws.pop();
    const kept = rest.length > LONGEST_LINE ? rest.slice(0, LONGEST_LINE) + OMISSION : rest;
    this.#unfinished.set(source, { run, raw: kept });
    for (const raw of raws) {
      this.lines.push(lineOf(source, run, raw));
      this.#characters += this.lines.at(-1).text.length;
    }
    while (this.lines.length > MOST_LINES || this.#characters > MOST_CHARACTERS) {
      const excess = Math.ceil(this.lines.length / 5);
      this.dropped += excess;
      this.#keep(this.lines.sort(byTime).slice(excess));
    }
    this.onChange();
  }

  #keep(lines) {
    this.lines = lines;
    this.#characters = lines.reduce((total, line) => total + line.text.length, 0);
    this.generation++;
  }
}
