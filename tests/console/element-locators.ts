/** Locates page elements by their visible name or label, as a user would. */

/** The kind of element to find. "field" is any input, select or editable element. */
export type Role = "any" | "button" | "link" | "field" | "row" | "tab" | "treeitem" | "option";

/**
 * Source code of a function that runs in the page. It takes a name and a {@link Role}, scrolls the matching element
 * into view, and returns its center, or null. The page's `isMissed` stays true until that element is clicked.
 */
export const FIND = `(wanted, role) => {
  const kinds = {
    any: "button, a[href], summary, label, input, select, textarea, [role], [tabindex]",
    button: "button, summary, [role=button]",
    link: "a[href], [role=link]",
    field: "input, select, textarea, [contenteditable]",
    row: "tr, [role=row]",
    tab: "[role=tab]",
    treeitem: "[role=treeitem]",
    option: "option, [role=option]",
  };
  const plain = (text) => (text ?? "").replace(/\\s+/g, " ").trim().toLowerCase();
  const namesOf = (element) => [
    element.getAttribute("aria-label"),
    ...[...(element.labels ?? [])].map((label) => label.innerText),
    element.matches("select") ? null : element.innerText,
    element.placeholder,
    element.title,
  ].map(plain);
  const isUsable = (element) => {
    const { width, height } = element.getBoundingClientRect();
    // A window over the page keeps everything else from being used.
    const dialog = [...document.querySelectorAll("dialog[open]")].at(-1);
    return width > 0 && height > 0 && !element.disabled && (dialog === undefined || dialog.contains(element));
  };
  const name = plain(wanted);
  const candidates = [...document.querySelectorAll(kinds[role])].filter(isUsable);
  const found =
    candidates.find((element) => namesOf(element).includes(name)) ??
    candidates.find((element) => namesOf(element).some((each) => each.includes(name)));
  if (found === undefined) return null;
  found.scrollIntoView({ block: "center", behavior: "instant" });
  if (role === "field") found.focus();
  globalThis.isMissed = true;
  found.addEventListener("click", () => { globalThis.isMissed = false; }, { capture: true, once: true });
  const { x, y, width, height } = found.getBoundingClientRect();
  return { x: x + width / 2, y: y + height / 2 };
}`;
