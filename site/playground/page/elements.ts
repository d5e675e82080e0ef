/** Creates and updates elements. Strings always become text nodes, never markup. */

export function byId<Element extends HTMLElement = HTMLElement>(id: string): Element {
  return document.getElementById(id) as Element;
}

export function element<Tag extends keyof HTMLElementTagNameMap>(
  tag: Tag,
  attributes: Readonly<Record<string, string>> = {},
  ...children: readonly (Node | string)[]
): HTMLElementTagNameMap[Tag] {
  const created = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) created.setAttribute(name, value);
  created.append(...children);
  return created;
}

export function button(
  content: Node | string,
  onClick: () => void,
  attributes: Record<string, string> = {},
): HTMLButtonElement {
  const created = element("button", { type: "button", ...attributes }, content);
  created.onclick = onClick;
  return created;
}

/** Leaves equal text alone, so that a screen reader does not repeat it. */
export function setText(target: HTMLElement, text: string): void {
  if (target.textContent !== text) target.textContent = text;
}

/** Draws one part of a frame. */
export type View<Value> = (value: Value) => void;

/** Skips values that equal the previous one, which preserves the focus and the selection. */
export function onChange<Value>(view: View<Value>): View<Value> {
  let previous = "";
  return (value) => {
    const text = JSON.stringify(value);
    if (text !== previous) view(value);
    previous = text;
  };
}
