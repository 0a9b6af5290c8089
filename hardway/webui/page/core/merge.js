// Line-based diff and three-way merge of texts. Does no I/O.

// Returns the pairs of matching lines: the longest common subsequence, computed after trimming the common prefix and suffix.
function common(one, other) {
  let start = 0;
  while (start < one.length && start < other.length && one[start] === other[start]) start += 1;
  let end = 0;
  while (end < one.length - start && end < other.length - start && one.at(-1 - end) === other.at(-1 - end)) end += 1;
  const [rows, columns] = [one.length - start - end, other.length - start - end];
  const best = Array.from({ length: rows + 1 }, () => new Uint16Array(columns + 1));
  for (let row = rows - 1; row >= 0; row -= 1) {
    for (let column = columns - 1; column >= 0; column -= 1) {
      const same = one[start + row] === other[start + column];
      best[row][column] = same ? best[row + 1][column + 1] + 1 : Math.max(best[row + 1][column], best[row][column + 1]);
    }
  }
  const pairs = Array.from({ length: start }, (_, index) => [index, index]);
  for (let row = 0, column = 0; row < rows && column < columns;) {
    if (one[start + row] === other[start + column]) pairs.push([start + row++, start + column++]);
    else if (best[row + 1][column] >= best[row][column + 1]) row += 1;
    else column += 1;
  }
  for (let index = end; index > 0; index -= 1) pairs.push([one.length - index, other.length - index]);
  return pairs;
}

// The changes from one text to another: lines `from` to `to` of the first are replaced with `lines`.
export function changes(one, other) {
  const [old, made] = [one.split("\n"), other.split("\n")];
  const found = [];
  let [left, right] = [0, 0];
  for (const [row, column] of [...common(old, made), [old.length, made.length]]) {
    if (row > left || column > right) found.push({ from: left, to: row, lines: made.slice(right, column), old: old.slice(left, row) });
    [left, right] = [row + 1, column + 1];
  }
  return found;
}

const same = (one, other) => one.from === other.from && one.to === other.to && one.lines.join("\n") === other.lines.join("\n");
const touches = (one, other) => one.from <= other.to && other.from <= one.to;

// `mine` and `theirs` are changes of `base`. Returns the merged text, or undefined if both changed the same lines.
export function merged(base, mine, theirs) {
  const own = changes(base, mine);
  const others = changes(base, theirs).filter((change) => !own.some((each) => same(each, change)));
  if (others.some((change) => own.some((each) => touches(each, change)))) return undefined;
  const lines = base.split("\n");
  for (const { from, to, lines: added } of [...own, ...others].sort((one, other) => other.from - one.from)) lines.splice(from, to - from, ...added);
  return lines.join("\n");
}
