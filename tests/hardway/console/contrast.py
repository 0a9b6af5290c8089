"""Finds text that is hard to read against its background, with axe-core in the browser (WCAG, level AA)."""

from __future__ import annotations

from tests.hardway.console.webdriver import Browser

# Reports follow the browser's scheme. The console and the web UI have a switch, which sets this attribute.
CHECK = """
const root = document.documentElement, chosen = root.dataset.theme;
root.dataset.theme = arguments[0];
document.getAnimations().forEach((each) => each instanceof CSSTransition && each.finish());
// A report has thousands of equal boxes, and axe-core would take minutes. One of each kind is enough.
const kind = (element) => {
  if (!element) return "";
  const {color, backgroundColor, opacity, fontSize} = getComputedStyle(element);
  return [color, backgroundColor, opacity, fontSize, kind(element.parentElement)].join();
};
const hasText = (element) => [...element.childNodes].some((node) => /\\w/.test(node.data ?? ""));
const all = [...document.querySelectorAll("body *")];
const shown = all.filter((each) => hasText(each) && each.checkVisibility());
const examples = new Map(shown.reverse().map((element) => [kind(element), element]));
// axe-core would take the content of a closed <details> for something that covers the text below it.
const folded = document.querySelectorAll("details:not([open]) > :not(summary)");
folded.forEach((each) => each.style.setProperty("display", "none"));
const found = await axe.run([...examples.values()], {runOnly: ["color-contrast"], selectors: false});
folded.forEach((each) => each.style.removeProperty("display"));
root.dataset.theme = chosen;
const nodes = (results) => results.flatMap((result) => result.nodes);
// axe-core leaves two cases to a human: text in the very colour of its background, and single letters.
const isFaint = (node) => ["equalRatio", "shortTextContent"].includes(node.any[0]?.data?.messageKey);
const faint = [...nodes(found.violations), ...nodes(found.incomplete).filter(isFaint)];
const details = faint.map((node) => ({...node.any[0].data, html: node.html}));
return {hasText: found.passes.length > 0, faint: details};
"""


def set_scheme(page: Browser, scheme: str) -> None:
    features = [{"name": "prefers-color-scheme", "value": scheme}]
    page.call(
        "POST", "/goog/cdp/execute", {"cmd": "Emulation.setEmulatedMedia", "params": {"features": features}}
    )


def problems(page: Browser) -> list[str]:
    """Check the open page in dark and in light. Returns one example for each bad pair of colours."""
    from axe_core_python.base import AXE_SCRIPT

    page.run(AXE_SCRIPT)
    examples = {}
    for scheme in ("dark", "light"):
        set_scheme(page, scheme)
        found = page.run(CHECK, scheme)
        assert found["hasText"], "axe-core has judged no text"
        for each in found["faint"]:
            examples[f"{scheme}: {each['fgColor']} on {each['bgColor']}, {each['contrastRatio']}"] = each[
                "html"
            ]
    return [f"{colours}: {html[:120]}" for colours, html in examples.items()]
