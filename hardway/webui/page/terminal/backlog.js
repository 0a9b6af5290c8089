// Flow control between a WebSocket and the terminal. Does no I/O.
//
// A browser cannot stop a WebSocket from receiving, and a program such as `yes` writes faster than a terminal parses.
// So the terminal gets the next chunk only when it has finished the last one. If too much is waiting, the output that
// would scroll out of the terminal's history anyway is skipped, and the prompt returns at once after Ctrl-C.

const NEWLINE = 10;
const LARGEST_BACKLOG = 4 << 20;  // the limit for output with few line breaks
const BATCH = 16 << 10;

function countLines(bytes) {
  let lines = 0;
  for (let index = 0; index < bytes.length; index++) if (bytes[index] === NEWLINE) lines++;
  return lines;
}

export class Backlog {
  #chunks = [];
  #bytes = 0;
  #lines = 0;
  #isWriting = false;

  // `write(chunks)` passes bytes to the terminal, whose screen and history hold `keptLines` lines.
  // It is called again only after `finished()`.
  constructor(write, keptLines) {
    Object.assign(this, { write, keptLines });
  }

  add(bytes) {
    this.#chunks.push({ bytes, lines: countLines(bytes) });
    this.#bytes += bytes.length;
    this.#lines += this.#chunks.at(-1).lines;
    const wouldScrollOut = () => this.#lines - this.#chunks[0].lines > this.keptLines;
    while (this.#chunks.length > 1 && (wouldScrollOut() || this.#bytes > LARGEST_BACKLOG)) this.#take();
    if (!this.#isWriting) this.finished();
  }

  #take() {
    const { bytes, lines } = this.#chunks.shift();
    this.#bytes -= bytes.length;
    this.#lines -= lines;
    return bytes;
  }

  finished() {
    const [batch, before] = [[], this.#bytes];
    while (this.#chunks.length && before - this.#bytes < BATCH) batch.push(this.#take());
    this.#isWriting = batch.length > 0;
    if (this.#isWriting) this.write(batch);
  }
}
