/** Displays a value, formatted for its type or as stored. Large values are truncated until the user requests more. */

import { sizeText } from "@quorate/platform/formats";
import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { Button } from "../../components/controls.tsx";
import { hexLines, KIND_NAMES, layOutJson, type ReadValue, readValue } from "./value.ts";

/**
 * The number of characters of a value that are rendered initially. Each click on "Show more" renders four times this
 * number in addition.
 */
const DRAWN_CHARACTERS = 32 * 1024;
const DRAWN_BYTES = 4 * 1024;

export interface Form {
  readonly name: string;
  readonly language: Language;
  /** A function that returns the text to display. Null if the value is displayed as a hex dump instead. */
  readonly text: (() => string) | null;
}

interface ValueViewProps {
  readonly value: Uint8Array;
  readonly fileName: string;
  /** The forms that come before those of the stored bytes. */
  readonly decoded: readonly Form[];
  /** If true, the stored bytes are not offered, because they are secret. */
  readonly hidesStored: boolean;
}

export function ValueView({ value, fileName, decoded, hidesStored }: ValueViewProps) {
  const read = useMemo(() => readValue(value), [value]);
  const forms = useMemo(() => [...decoded, ...(hidesStored ? [] : formsOf(read))], [read, decoded, hidesStored]);
  const [chosen, setChosen] = useState("");
  const form = forms.find(({ name }) => name === chosen) ?? forms[0];
  const text = useMemo(() => form?.text?.() ?? null, [form]);
  const [isCopied, setCopied] = useState(false);
  if (read.kind === "empty") return <p class="empty">The value is empty.</p>;
  if (form === undefined) return null;
  const copy = async (): Promise<void> => {
    await navigator.clipboard.writeText(text ?? "");
    setCopied(true);
    setTimeout(() => setCopied(false), 2000);
  };
  return (
    <div class="key-value">
      <div class="row">
        {/* biome-ignore lint/a11y/useSemanticElements: a fieldset would be drawn with a frame */}
        <div class="value-forms" role="group" aria-label="Show the value as">
          {(forms.length > 1 ? forms : []).map(({ name }) => (
            <button key={name} type="button" aria-pressed={name === form.name} onClick={() => setChosen(name)}>
              {name}
            </button>
          ))}
        </div>
        <div class="value-tools">
          {text !== null && navigator.clipboard !== undefined && (
            <Button text={isCopied ? "Copied" : "Copy"} class="quiet" onClick={copy} />
          )}
          <Button text="Download" class="quiet" onClick={() => download(value, fileName)} />
        </div>
      </div>
      {text === null ? <LongBytes value={value} /> : <LongText text={text} language={form.language} />}
    </div>
  );
}

function formsOf({ kind, text }: ReadValue): readonly Form[] {
  const bytes: Form = { name: "Bytes", language: "plain", text: null };
  if (kind === "json") {
    const laidOut: Form = { name: "JSON", language: "json", text: () => layOutJson(text!) };
    return [laidOut, { name: "As stored", language: "plain", text: () => text! }, bytes];
  }
  if (text === null) return [bytes];
  return [{ name: KIND_NAMES[kind], language: kind === "yaml" ? "yaml" : "plain", text: () => text }, bytes];
}

function LongText({ text, language }: { text: string; language: Language }) {
  const [length, setLength] = useState(DRAWN_CHARACTERS);
  const shown = text.length <= length ? text : text.slice(0, text.lastIndexOf("\n", length) + 1 || length);
  return (
    <>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: not every browser lets the keyboard scroll otherwise */}
      <pre class="value-text" dir="auto" tabIndex={0}>
        <HighlightedText text={shown} language={language} />
      </pre>
      <More shown={shown.length} whole={text.length} onMore={() => setLength(length + 4 * DRAWN_CHARACTERS)} />
    </>
  );
}

function LongBytes({ value }: { value: Uint8Array }) {
  const [length, setLength] = useState(DRAWN_BYTES);
  const perLine = matchMedia("(max-width: 700px)").matches ? 8 : 16;
  const shown = value.subarray(0, length);
  return (
    <>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: not every browser lets the keyboard scroll otherwise */}
      <pre class="value-text hex" tabIndex={0}>
        {hexLines(shown, perLine).join("\n")}
      </pre>
      <More shown={shown.length} whole={value.length} onMore={() => setLength(length + 8 * DRAWN_BYTES)} />
    </>
  );
}

function More({ shown, whole, onMore }: { shown: number; whole: number; onMore: () => void }) {
  if (shown >= whole) return null;
  return (
    <p class="row faint">
      This is the beginning: {sizeText(shown)} of {sizeText(whole)}.
      <Button text="Show more" onClick={onMore} />
    </p>
  );
}

export function download(value: Uint8Array, fileName: string): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([value.slice()], { type: "application/octet-stream" }));
  link.download = fileName;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

type Language = "json" | "yaml" | "plain";

/**
 * The syntax highlighting patterns, by language. Each pattern has four capture groups, in this order: names, strings,
 * other values and comments.
 */
const PATTERNS: Readonly<Record<Exclude<Language, "plain">, RegExp>> = {
  json: /("[^"\\\n]*(?:\\.[^"\\\n]*)*"(?=\s*:))|("[^"\\\n]*(?:\\.[^"\\\n]*)*")|(\btrue\b|\bfalse\b|\bnull\b|-?\d[\d.eE+-]*)|($^)/g,
  yaml: /((?<=^[ \t]*(?:- +)*)[\w./"'-][^:#\n]*?(?=:(?:\s|$)))|($^)|($^)|((?:^|(?<=\s))#.*$)/gm,
};
const CLASSES = ["name", "text", "literal", "comment"] as const;

/** Syntax highlighting: names, strings and literals in JSON; names and comments in YAML. */
function HighlightedText({ text, language }: { text: string; language: Language }) {
  if (language === "plain") return <>{text}</>;
  const pieces: ComponentChildren[] = [];
  let done = 0;
  for (const match of text.matchAll(PATTERNS[language])) {
    const kind = match.slice(1).findIndex((group) => group !== undefined);
    pieces.push(text.slice(done, match.index), <span class={`code-${CLASSES[kind]}`}>{match[0]}</span>);
    done = match.index + match[0].length;
  }
  return (
    <>
      {pieces}
      {text.slice(done)}
    </>
  );
}
