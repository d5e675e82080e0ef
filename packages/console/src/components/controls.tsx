/** What one clicks, types into and reads on every page, and where the keyboard's focus is. */
import type { ComponentChildren } from "preact";

interface ButtonProps {
  readonly text: string;
  readonly onClick: (event: Event) => void;
  readonly class?: string;
  readonly disabled?: boolean;
  readonly title?: string;
  /** What is read aloud, if the text does not say enough. */
  readonly "aria-label"?: string;
  readonly "aria-pressed"?: boolean;
}

export function Button({ text, ...attributes }: ButtonProps) {
  return (
    <button type="button" {...attributes}>
      {text}
    </button>
  );
}

/** A link with a name that people have given, which may be written from right to left. */
export function Link({ to, text, ...attributes }: { to: string; text: string; class?: string }) {
  return (
    <a href={to} {...attributes}>
      <bdi>{text}</bdi>
    </a>
  );
}

/** In a list of facts. */
export function Fact({ name, children }: { name: string; children: ComponentChildren }) {
  return (
    <>
      <dt>{name}</dt>
      <dd>{children}</dd>
    </>
  );
}

interface TextFieldProps {
  readonly label: ComponentChildren;
  readonly value: string;
  readonly onInput: (text: string) => void;
  /** By these, password managers know the field. */
  readonly name?: string;
  readonly type?: "text" | "password";
  readonly autocomplete?: "off" | "new-password";
  readonly class?: string;
  readonly placeholder?: string;
  readonly autofocus?: boolean;
  readonly required?: boolean;
}

/** Text that counts exactly as it is typed. */
export function TextField({ label, onInput, type = "text", ...attributes }: TextFieldProps) {
  return (
    <label>
      {label}
      <input
        autocomplete="off"
        autocapitalize="none"
        spellcheck={false}
        {...attributes}
        // Preact's types have no field that changes from one to the other.
        type={type as "text"}
        onInput={({ currentTarget }) => onInput(currentTarget.value)}
      />
    </label>
  );
}

/** Gives the focus to the element if what had it is gone from the page, as a button is that has led to the next step. */
export function focusIfLost(element: HTMLElement | null | undefined): void {
  if (document.activeElement === document.body) element?.focus();
}

/** Whether what is typed now is meant for a field or a window, and not for the page. */
export function isTakenElsewhere({ target, isComposing }: KeyboardEvent): boolean {
  const isField = target instanceof Element && target.closest("input, textarea, select, [contenteditable]") !== null;
  return isField || isComposing || document.querySelector("dialog[open]") !== null;
}
