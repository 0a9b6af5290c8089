// A terminal emulator's screen, which turns text with control sequences into lines of styled characters. Does no I/O.
// It supports the ECMA-48 and xterm sequences that shells, editors and pagers use, and ignores the rest.

const PLAIN = "";
const SCROLLBACK = 2000;
const SEQUENCE = /^(?:\[([?>=!]?)([\d;:]*)([ -/]*)([@-~])|\][^\x07\x1b]*(?:\x07|\x1b\\)|[()*+][\s\S]|[P_^X][^\x1b]*\x1b\\|([=>78DEMHc]))/;
const COMPLETE = /^(?:\[[^@-~]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)|[()*+#%][\s\S]|[P_^X][^\x1b]*\x1b\\|[^[\]()*+#%P_^X])/;

const blank = (style = PLAIN) => ({ text: " ", style });
const line = (columns) => Array.from({ length: columns }, () => blank());
const clamp = (value, least, most) => Math.min(Math.max(value, least), most);
const nearest = (red, green, blue) => (red > 96 ? 1 : 0) + (green > 96 ? 2 : 0) + (blue > 96 ? 4 : 0) + (Math.max(red, green, blue) > 192 ? 8 : 0);

function colourOf(number) {
  if (number < 16) return number;
  if (number > 231) return nearest(...Array(3).fill((number - 232) * 10 + 8));
  const part = (unit) => (Math.floor((number - 16) / unit) % 6) * 51;
  return nearest(part(36), part(6), part(1));
}

export class Screen {
  // `reply` is called with the answers to the program's queries, such as the cursor position.
  constructor(columns, rows, reply = () => {}) {
    Object.assign(this, { columns, rows, reply, past: [], modes: new Set(["?7", "?25"]), rest: "", style: PLAIN, saved: { x: 0, y: 0, style: PLAIN } });
    this.lines = Array.from({ length: rows }, () => line(columns));
    [this.x, this.y, this.top, this.bottom] = [0, 0, 0, rows - 1];
  }

  write(text) {
    let rest = this.rest + text;
    this.rest = "";
    while (rest) {
      const plain = /^[^\x00-\x1f\x7f]+/.exec(rest)?.[0];
      if (plain) {
        for (const letter of plain) this.put(letter);
        rest = rest.slice(plain.length);
      } else if (rest[0] !== "\x1b") {
        this.control(rest[0]);
        rest = rest.slice(1);
      } else {
        const whole = COMPLETE.exec(rest.slice(1))?.[0];
        if (whole === undefined) { this.rest = rest.length < 4096 ? rest : ""; return; }
        this.escape(SEQUENCE.exec(whole));
        rest = rest.slice(1 + whole.length);
      }
    }
  }

  put(letter) {
    if (this.x >= this.columns) {
      if (this.modes.has("?7")) { this.x = 0; this.feed(); } else this.x = this.columns - 1;
    }
    if (this.modes.has("4")) this.lines[this.y].splice(this.x, 0, blank());
    this.lines[this.y][this.x] = { text: letter, style: this.style };
    this.lines[this.y].length = this.columns;
    this.x += 1;
  }

  control(letter) {
    if (letter === "\r") this.x = 0;
    else if ("\n\v\f".includes(letter)) this.feed();
    else if (letter === "\b") this.x = Math.max(0, Math.min(this.x, this.columns) - 1);
    else if (letter === "\t") this.x = Math.min(this.columns - 1, (Math.floor(this.x / 8) + 1) * 8);
  }

  feed() {
    if (this.y === this.bottom) this.scroll(1);
    else if (this.y < this.rows - 1) this.y += 1;
  }

  // Moves the lines of the scrolling region up; a negative count moves them down.
  scroll(count, from = this.top) {
    for (let done = 0; done < Math.min(Math.abs(count), this.rows); done += 1) {
      const [gone] = this.lines.splice(count > 0 ? from : this.bottom, 1);
      this.lines.splice(count > 0 ? this.bottom : from, 0, line(this.columns));
      if (count > 0 && from === 0 && !this.main) this.past.push(gone);
    }
    this.past.splice(0, this.past.length - SCROLLBACK);
  }

  escape(found) {
    if (!found) return;
    const [, mark, numbers, between, final, single] = found;
    if (single) this.single(single);
    else if (final && !between) this.sequence(mark, numbers.split(/[;:]/).map(Number), final);
  }

  single(letter) {
    if (letter === "7") this.saved = { x: this.x, y: this.y, style: this.style };
    else if (letter === "8") Object.assign(this, this.saved);
    else if (letter === "D") this.feed();
    else if (letter === "E") { this.x = 0; this.feed(); }
    else if (letter === "M") { if (this.y === this.top) this.scroll(-1); else this.y = Math.max(0, this.y - 1); }
    else if (letter === "c") Object.assign(this, new Screen(this.columns, this.rows, this.reply), { past: this.past });
  }

  sequence(mark, numbers, final) {
    if (mark === "?" && "hl".includes(final)) return numbers.forEach((number) => this.mode(`?${number}`, final === "h"));
    if (mark) return undefined;
    const count = Math.max(1, numbers[0]);
    const here = this.lines[this.y];
    const x = Math.min(this.x, this.columns - 1);
    const blanks = (length) => Array.from({ length }, () => blank(this.style));
    const act = {
      A: () => { this.y = Math.max(this.y >= this.top ? this.top : 0, this.y - count); },
      B: () => { this.y = Math.min(this.y <= this.bottom ? this.bottom : this.rows - 1, this.y + count); },
      C: () => { this.x = Math.min(this.columns - 1, x + count); },
      D: () => { this.x = Math.max(0, x - count); },
      E: () => { this.x = 0; act.B(); },
      F: () => { this.x = 0; act.A(); },
      G: () => { this.x = clamp(count, 1, this.columns) - 1; },
      H: () => { this.y = clamp(count, 1, this.rows) - 1; this.x = clamp(numbers[1] || 1, 1, this.columns) - 1; },
      J: () => this.clear(numbers[0]),
      K: () => this.clearLine(this.y, numbers[0]),
      L: () => this.inside(() => this.scroll(-count, this.y)),
      M: () => this.inside(() => this.scroll(count, this.y)),
      P: () => { here.splice(x, count); here.push(...blanks(this.columns - here.length)); },
      S: () => this.scroll(count),
      T: () => this.scroll(-count),
      X: () => here.splice(x, Math.min(count, this.columns - x), ...blanks(Math.min(count, this.columns - x))),
      "@": () => { here.splice(x, 0, ...blanks(count)); here.length = this.columns; },
      c: () => this.reply("\x1b[?1;2c"),
      d: () => { this.y = clamp(count, 1, this.rows) - 1; },
      f: () => act.H(),
      h: () => numbers.forEach((number) => this.mode(String(number), true)),
      l: () => numbers.forEach((number) => this.mode(String(number), false)),
      m: () => { this.style = styled(this.style, numbers); },
      n: () => this.reply(numbers[0] === 6 ? `\x1b[${this.y + 1};${x + 1}R` : "\x1b[0n"),
      r: () => this.region(numbers),
      s: () => this.single("7"),
      u: () => this.single("8"),
    }[final];
    return act?.();
  }

  inside(act) {
    if (this.y >= this.top && this.y <= this.bottom) act();
  }

  region([from, to]) {
    [this.top, this.bottom] = [Math.max(1, from) - 1, Math.min(to || this.rows, this.rows) - 1];
    if (this.top >= this.bottom) [this.top, this.bottom] = [0, this.rows - 1];
    [this.x, this.y] = [0, 0];
  }

  clearLine(y, how) {
    const [from, to] = [how > 0 ? 0 : this.x, how === 1 ? this.x + 1 : this.columns];
    for (let x = from; x < Math.min(to, this.columns); x += 1) this.lines[y][x] = blank(this.style);
  }

  clear(how) {
    if (how === 3) this.past = [];
    else {
      this.clearLine(this.y, how);
      const [from, to] = [how > 0 ? 0 : this.y + 1, how === 1 ? this.y : this.rows];
      for (let y = from; y < to; y += 1) this.clearLine(y, 2);
    }
  }

  mode(name, on) {
    if (["?47", "?1047", "?1049"].includes(name)) this.other(on);
    else if (on) this.modes.add(name);
    else this.modes.delete(name);
  }

  // Editors draw on the alternate screen. The main screen is restored when they exit.
  other(on) {
    if (on && !this.main) {
      this.main = { lines: this.lines, x: this.x, y: this.y, style: this.style };
      this.lines = Array.from({ length: this.rows }, () => line(this.columns));
    } else if (!on && this.main) {
      Object.assign(this, this.main, { main: undefined, top: 0, bottom: this.rows - 1 });
      this.resize(this.columns, this.rows);
    }
  }

  resize(columns, rows) {
    const fit = (row) => { row.length = Math.min(row.length, columns); while (row.length < columns) row.push(blank()); };
    while (this.lines.length > rows) {
      if (this.y < this.lines.length - 1) this.lines.pop();
      else { this.past.push(this.lines.shift()); this.y -= 1; }
    }
    while (this.lines.length < rows) this.lines.push(line(columns));
    this.lines.forEach(fit);
    Object.assign(this, { columns, rows, top: 0, bottom: rows - 1, x: Math.min(this.x, columns), y: clamp(this.y, 0, rows - 1) });
  }
}

// A style is a list of CSS classes: bold, f1 (foreground), b4 (background).
function styled(before, numbers) {
  let classes = before.split(" ").filter(Boolean);
  const set = (first, name) => { classes = classes.filter((each) => !(first === each || (first.length === 1 && each[0] === first && /\d/.test(each[1])))); if (name) classes.push(name); };
  const flags = { 1: "bold", 2: "faint", 3: "italic", 4: "underlined", 7: "reversed" };
  for (let index = 0; index < numbers.length; index += 1) {
    const number = numbers[index];
    const [ground, base] = number >= 40 && number < 50 || number >= 100 ? ["b", 40] : ["f", 30];
    if (number === 0) classes = [];
    else if (flags[number]) set(flags[number], flags[number]);
    else if (number === 22) { set("bold"); set("faint"); }
    else if (flags[number - 20]) set(flags[number - 20]);
    else if (number === base + 8) {
      const rgb = numbers[index + 1] === 2;
      const colour = rgb ? nearest(...numbers.slice(index + 2, index + 5)) : colourOf(numbers[index + 2]);
      set(ground, `${ground}${colour}`);
      index += rgb ? 4 : 2;
    } else if (number === base + 9) set(ground);
    else if (number >= base && number < base + 8) set(ground, `${ground}${number - base}`);
    else if (number >= base + 60 && number < base + 68) set(ground, `${ground}${number - base - 52}`);
  }
  return classes.sort().join(" ");
}
