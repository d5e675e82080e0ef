/**
 * Drafts: unsaved edits of values. Drafts are kept after the editor closes, because the user may visit another page or
 * have to log in again. If a different user logs in, that user cannot see them. Only saving or
 * discarding ends a draft.
 */
import { compareBytes } from "../member/bytes.ts";
import type { KeyRecord } from "./key-calls.ts";
import { bytesOfHex, hexText, readValue } from "./value/value.ts";
import type { Version } from "./versions.ts";

/** The largest value that can be edited in the text area. Browsers become slow with more text. */
export const EDITED_BYTES_MAX = 256 * 1024;

export interface Draft {
  /** The key's stored value and metadata when editing began; null if the key did not exist. */
  readonly base: KeyRecord | null;
  readonly edited: EditedValue;
  /** An uploaded file or a restored version that is too large to edit. It is saved instead of the editor's text. */
  readonly file: Uint8Array | null;
  /** The TTL of a new lease for the key, as the user typed it. */
  readonly timeToLive: string;
  /** The old version whose value this is. Absent unless the user restores one, and once the user changes the value. */
  readonly restored?: Pick<Version, "revision">;
  /** True if the version that the draft began with, or restores, had a lease. */
  readonly hadLease: boolean;
  /** The saves that were sent for this draft. Each may have been applied, whatever its response said. */
  readonly sent: readonly SentSave[];
}

interface SentSave {
  readonly value: Uint8Array;
  /** The mod revision that the save replaces; 0 if it creates the key. */
  readonly overRevision: number;
  readonly isLeased: boolean;
}

/** True if `record` is what one of the draft's saves has written, or cannot be told from it. */
export function isOwnWrite({ sent }: Draft, record: KeyRecord): boolean {
  return sent.some(
    ({ value, overRevision, isLeased }) =>
      record.modRevision > overRevision &&
      isLeased === (record.lease !== null) &&
      compareBytes(record.value, value) === 0,
  );
}

/** Returns a draft that begins with the value of `base`, or empty for a new key. */
export function draftOf(base: KeyRecord | null): Draft {
  return {
    base,
    edited: editedForm(base?.value ?? new Uint8Array()),
    file: null,
    timeToLive: "",
    hadLease: base?.lease != null,
    sent: [],
  };
}

/** Returns a draft that replaces `base` with the value of an old version. */
export function restoringDraftOf(base: KeyRecord | null, { value, revision, lease }: Version): Draft {
  const draft = withValue(draftOf(base), value);
  return { ...draft, restored: { revision }, hadLease: draft.hadLease || lease !== null };
}

/** Returns the draft with these bytes as its value. */
export function withValue(draft: Draft, value: Uint8Array): Draft {
  const isLarge = value.length > EDITED_BYTES_MAX;
  return isLarge ? { ...withEdited(draft, draft.edited), file: value } : withEdited(draft, editedForm(value));
}

/** Returns the draft with this text as its value. */
export function withEdited({ base, timeToLive, hadLease, sent }: Draft, edited: EditedValue): Draft {
  return { base, edited, file: null, timeToLive, hadLease, sent };
}

export class Drafts {
  /** The drafts by user. Those of null were written while nobody was logged in. */
  readonly #byUser: Map<string | null, Map<string, Draft>> = new Map();

  get isEmpty(): boolean {
    return [...this.#byUser.values()].every(({ size }) => size === 0);
  }

  /** Returns the drafts of `user`, indexed by the text of the edited key. `user` is null if nobody is logged in. */
  of(user: string | null): Map<string, Draft> {
    const drafts = this.#byUser.get(user) ?? new Map<string, Draft>();
    this.#byUser.set(user, drafts);

    // A user who had to log in while editing keeps the drafts. One for a key that has a draft waits for that to end.
    const anonymous = this.#byUser.get(null);
    for (const [text, draft] of anonymous ?? []) {
      if (drafts.has(text)) continue;
      drafts.set(text, draft);
      anonymous?.delete(text);
    }
    return drafts;
  }
}

type EditForm = "text" | "crlf" | "hex";

interface EditedValue {
  readonly form: EditForm;
  readonly text: string;
}

/**
 * Converts a value to editable text. A text area normalizes line endings and cannot hold binary data, so a value that
 * would not round-trip is edited as hexadecimal.
 */
export function editedForm(value: Uint8Array): EditedValue {
  const { text } = readValue(value);
  if (text !== null && !text.includes("\r")) return { form: "text", text };
  const lines = text?.split("\r\n");
  if (lines?.every((line) => !/[\r\n]/.test(line))) return { form: "crlf", text: lines.join("\n") };
  return { form: "hex", text: hexText(value) };
}

/** Converts edited text back to bytes. Returns null for invalid hexadecimal. */
export function bytesOfEdited({ form, text }: EditedValue): Uint8Array | null {
  if (form === "hex") return bytesOfHex(text);
  return new TextEncoder().encode(form === "crlf" ? text.replaceAll("\n", "\r\n") : text);
}

/** The number of seconds in each duration unit. */
const SECONDS: Readonly<Record<string, number>> = { "": 1, s: 1, m: 60, min: 60, h: 3600, d: 86_400 };

/**
 * Parses a duration such as "90", "30s", "5m", "1h 30m" or "2d" into seconds. Returns null for invalid text, and for
 * less than a second.
 */
export function secondsOf(text: string): number | null {
  const compact = text.toLowerCase().replace(/\s+/g, "");
  if (!/^(\d+(s|min|m|h|d)?)+$/.test(compact)) return null;
  let seconds = 0;
  for (const [, amount, unit = ""] of compact.matchAll(/(\d+)([a-z]*)/g)) seconds += Number(amount) * SECONDS[unit]!;
  return seconds >= 1 && seconds <= 9_000_000_000 ? seconds : null;
}
