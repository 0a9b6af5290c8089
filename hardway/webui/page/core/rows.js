// Lists that reuse the elements of unchanged items, so that an update does not lose the focus or interrupt a click.

// `draw(item)` creates an item's element. It is called again only when `contentOf(item)` has changed.
export function redraw(parent, items, keyOf, draw, contentOf = JSON.stringify) {
  const old = new Map([...parent.children].map((child) => [child.dataset.key, child]));
  const focused = parent.contains(document.activeElement) ? document.activeElement.closest("[data-key]")?.dataset.key : undefined;
  const wanted = items.map((item) => {
    const [key, content] = [String(keyOf(item)), contentOf(item)];
    const kept = old.get(key);
    if (kept?.dataset.content === content) return kept;
    const made = draw(item);
    Object.assign(made.dataset, { key, content });
    return made;
  });
  if (wanted.length !== parent.children.length || wanted.some((each, index) => each !== parent.children[index])) {
    parent.replaceChildren(...wanted);
  }
  if (focused && !parent.contains(document.activeElement)) {
    parent.querySelector(`[data-key="${CSS.escape(focused)}"] :is(a, button)`)?.focus();
  }
}
