// Finds fields by path in the YAML that the API server writes, and hides the fields that users do not edit. Does no I/O.
// The API itself parses what is sent. This file needs only lines, keys and indentation.

// Matches the indentation, any list item dashes, and then either a key with its value or plain text.
const LINE = /^(\s*)((?:- )*)(?:("[^"]*"|'[^']*'|[^\s"'#&*!|>{[-](?:[^:]|:(?=\S))*?|-[^\s:]+):(?:\s+(.*))?|(.*))$/;
const BLOCK = /^[|>][-+\d]*\s*$/;
const plain = (text = "") => text.trim().replace(/^(["'])(.*)\1$/, "$2");

// Every field of a document: its path (spec.containers[0].image), its line, and its value on that line.
export function fields(text) {
  const found = [];
  const open = [];  // the fields and items that enclose the current line: {indent, path, next}
  let block = -1;  // the indentation of the current multi-line string's field
  text.split("\n").forEach((line, number) => {
    const [, space, dashes, key, value = "", words = ""] = LINE.exec(line);
    if (!line.trim() || line.trim().startsWith("#") || (block >= 0 && space.length > block)) return;
    block = -1;
    let indent = space.length;
    for (let dash = 0; dash < dashes.length; dash += 2, indent += 2) {
      while (open.length && (open.at(-1).indent > indent || (open.at(-1).item && open.at(-1).indent === indent))) open.pop();
      const list = open.at(-1);
      if (!list) return;
      list.next = (list.next ?? -1) + 1;
      open.push({ indent, path: `${list.path}[${list.next}]`, item: true });
      found.push({ path: open.at(-1).path, line: number, value: plain(words) });
    }
    if (BLOCK.test(value || words)) block = key === undefined ? space.length : indent;
    if (key === undefined) return;
    while (open.length && open.at(-1).indent >= indent) open.pop();
    const around = open.at(-1)?.path;
    const path = around ? `${around}.${plain(key)}` : plain(key);
    open.push({ indent, path });
    found.push({ path, line: number, value: plain(value) });
  });
  return found;
}

// Returns the line of a field, or of its nearest enclosing field, or -1 if there is none.
export function lineOf(text, path) {
  const known = new Map(fields(text).map((field) => [field.path, field.line]));
  for (let rest = path; rest; rest = rest.replace(/(^|[.[])[^.[]*$/, "")) if (known.has(rest)) return known.get(rest);
  return -1;
}

// Returns the fields named in an API error about a wrong type or an unknown field. Type errors omit list indexes.
export function fieldsIn(message, text) {
  const unknown = [...message.matchAll(/(?:unknown|duplicate) field "([^"]+)"/g)].map((found) => found[1]);
  const [, mistyped] = /Go struct field \w*\.(\S+) of type/.exec(message) ?? [];
  const alike = fields(text).map((field) => field.path).filter((path) => path.replace(/\[\d+\]/g, "") === mistyped);
  return [...unknown, ...alike];
}

// Removes fields with everything below them.
export function without(text, paths) {
  const lines = text.split("\n");
  const all = fields(text);
  const gone = new Set();
  for (const path of paths) {
    const start = all.findIndex((field) => field.path === path);
    if (start < 0) continue;
    const after = all.slice(start).find((field) => !(`${field.path}.`.startsWith(`${path}.`) || field.path.startsWith(`${path}[`)));
    for (let line = all[start].line; line < (after?.line ?? lines.length); line += 1) gone.add(line);
  }
  const left = lines.filter((_, number) => !gone.has(number)).join("\n");
  return left.endsWith("\n") || !left ? left : `${left}\n`;
}

// Adds the resourceVersion that an update is based on to an object's metadata.
export const withVersion = (text, version) => text.replace(/^metadata:[ \t]*$/m, `metadata:\n  resourceVersion: "${version}"`);

function identified(text) {
  if (text.trim().startsWith("{")) {
    const { apiVersion = "", kind = "", metadata = {} } = JSON.parse(text);
    return { apiVersion, kind, namespace: metadata.namespace ?? "", name: metadata.name ?? metadata.generateName ?? "" };
  }
  const values = new Map(fields(text).map((field) => [field.path, field.value]));
  const inline = (name) => plain(new RegExp(`[{,\\s]${name}:\\s*([^,}]+)`).exec(values.get("metadata") ?? "")?.[1]);
  const [namespace, name] = ["namespace", "name"].map((each) => values.get(`metadata.${each}`) || inline(each));
  return { apiVersion: values.get("apiVersion") ?? "", kind: values.get("kind") ?? "", namespace, name };
}

// Splits a manifest into documents, each with its first line number and the names needed to build its API path.
export function documents(text) {
  const found = [];
  let line = 0;
  for (const part of text.split(/^---.*$/m)) {
    if (part.split("\n").some((each) => each.trim() && !each.trim().startsWith("#"))) found.push({ text: part, line, ...identified(part) });
    line += part.split("\n").length - 1;
  }
  return found;
}
