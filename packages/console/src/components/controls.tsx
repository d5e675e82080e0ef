/** Basic controls used on every page, and keyboard focus helpers. */
import type { ComponentChildren } from "preact";

interface ButtonProps {
  readonly text: string;
  readonly onClick: (event: Event) => void;
  readonly class?: string;
  readonly disabled?: boolean;
  readonly title?: string;
  /** The accessible name, if the visible text is not enough. */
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

/** A link whose text is user-supplied and may be right-to-left. */
export function Link({ to, text, ...attributes }: { to: string; text: string; class?: string }) {
  return (
    <a href={to} {...attributes}>
      <bdi>{text}</bdi>
    </a>
  );
}

/** Returns a form's submit handler, which passes the form's fields to `submit` instead of loading a page. */
export function submitting(submit: (field: (name: string) => string) => void): (event: SubmitEvent) => void {
  return (event) => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    submit((name) => String(fields.get(name)));
  };
}

/** One name and value in a description list. */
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
  /** Password managers recognize the field by the attributes `name`, `type` and `autocomplete`. */
  readonly name?: string;
  readonly type?: "text" | "password";
  readonly autocomplete?: "off" | "new-password";
  readonly class?: string;
  readonly placeholder?: string;
  readonly autofocus?: boolean;
  readonly required?: boolean;
}

/** A text input without autocompletion, automatic capitalization or spell checking. */
export function TextField({ label, onInput, type = "text", ...attributes }: TextFieldProps) {
  return (
    <label>
      {label}
      <input
        autocomplete="off"
        autocapitalize="none"
        spellcheck={false}
        {...attributes}
        // Preact's types do not allow an input whose type switches between text and password.
        type={type as "text"}
        onInput={({ currentTarget }) => onInput(currentTarget.value)}
      />
    </label>
  );
}

interface ChoiceProps<Value extends string> {
  readonly label: string;
  readonly value: Value;
  readonly choices: Readonly<Record<Value, string>>;
  readonly onChange: (value: Value) => void;
}

/** A drop-down list. `choices` has the text of each value. */
export function Choice<Value extends string>({ label, value, choices, onChange }: ChoiceProps<Value>) {
  return (
    <label>
      {label}
      <select value={value} onChange={({ currentTarget }) => onChange(currentTarget.value as Value)}>
        {Object.entries<string>(choices).map(([each, text]) => (
          <option key={each} value={each}>
            {text}
          </option>
        ))}
      </select>
    </label>
  );
}

/**
 * Focuses `element` if the previously focused element was removed from the page. This happens, for example, when a
 * button disappears after it is clicked.
 */
export function focusIfLost(element: HTMLElement | null | undefined): void {
  if (document.activeElement === document.body) element?.focus();
}

/** True if a key press belongs to an input field or a dialog, and so is not a page shortcut. */
export function isTakenElsewhere({ target, isComposing }: KeyboardEvent): boolean {
  const isField = target instanceof Element && target.closest("input, textarea, select, [contenteditable]") !== null;
  return isField || isComposing || document.querySelector("dialog[open]") !== null;
}
