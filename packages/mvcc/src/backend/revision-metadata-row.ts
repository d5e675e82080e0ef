/**
 * Encodes the metadata of a few hundred revisions as one row of the table "stamps". Entries are delta-encoded and take
 * two to four bytes each. All numbers are varints.
 *
 *     key     the first revision, 8 bytes, big-endian
 *     value   last revision − first │ earliest time │ latest time − earliest │ entry …
 *     entry   author × 16 + (8 if revisions are skipped) + request │ [revisions skipped] │ time │ [user │ address]
 *
 * Authors are numbered in order of first appearance in the row. An author's first entry carries the user and address as
 * length-prefixed strings. The time is 0 if unknown, and otherwise 1 + the zigzag-encoded difference from the last
 * known time, in ms.
 */

import { assert } from "@quorate/platform";
import { Reader, Writer } from "@quorate/protobuf";

/**
 * The kinds of request that create a revision. A kind is stored as its index in this list, and the format allows eight.
 */
export const REVISION_REQUEST_KINDS = ["put", "delete", "txn", "lease-revoke", "lease-expiry"] as const;
export type RevisionRequestKind = (typeof REVISION_REQUEST_KINDS)[number];

/** The audit record of a revision: when it was requested, by which client, and by what kind of request. */
export interface RevisionMetadata {
  readonly revision: number;
  /** Unix time in ms, by the clock of the member that received the request; 0 if unknown. */
  readonly timeMs: number;
  /** The authenticated user, or "" if there was none. */
  readonly user: string;
  /** The client's IP address, or "local" for a Unix socket; "" if it is unknown or there was no client. */
  readonly address: string;
  readonly request: RevisionRequestKind;
}

export interface MetadataRow {
  readonly first: number;
  readonly last: number;
  /** The earliest and latest known times in the row, in ms. Both are 0 if no time is known. */
  readonly earliestMs: number;
  readonly latestMs: number;
  readonly value: Uint8Array;
}

const SKIPS = 8;
const AUTHOR_UNIT = 16;

export class MetadataRowWriter {
  readonly #entries = new Writer();
  readonly #authors = new Map<string, number>();
  #first = 0;
  #last = 0;
  #earliestMs = 0;
  #latestMs = 0;
  #timeMs = 0;
  /**
   * Caches the client (user and address) that wrote the previous revision, which usually writes the next revision too.
   */
  #user: string | null = null;
  #address = "";
  #author = 0;

  get sizeBytes(): number {
    return this.#entries.position;
  }

  /** Appends an entry. Revisions must be ascending. Hot path: called once per write. */
  add(revision: number, timeMs: number, user: string, address: string, request: RevisionRequestKind): void {
    assert(revision > this.#last, "revision metadata is added in ascending order");
    if (this.#first === 0) this.#first = revision;
    const skipped = revision === this.#first ? 0 : revision - this.#last - 1;
    const isNew = (user !== this.#user || address !== this.#address) && this.#changeAuthor(user, address);
    const entries = this.#entries;
    entries.varint(this.#author * AUTHOR_UNIT + (skipped > 0 ? SKIPS : 0) + REVISION_REQUEST_KINDS.indexOf(request));
    if (skipped > 0) entries.varint(skipped);
    entries.varint(timeMs === 0 ? 0 : 1 + this.#stepTo(timeMs));
    if (isNew) for (const text of [user, address]) writeText(entries, text);
    this.#last = revision;
  }

  /**
   * Encodes the revision metadata added so far as one table row. Requires at least one revision; more may be added
   * afterwards.
   */
  row(): MetadataRow {
    const value = new Writer(this.sizeBytes + 32);
    value.varint(this.#last - this.#first);
    value.varint(this.#earliestMs);
    value.varint(this.#latestMs - this.#earliestMs);
    value.raw(this.#entries.bytes(), 0, this.sizeBytes);
    return rowOf(this.#first, value.bytes());
  }

  /**
   * Sets the client (user and address) that is recorded as the author of the revision being added. Returns true if this
   * metadata row has no earlier revision by that client.
   */
  #changeAuthor(user: string, address: string): boolean {
    const name = `${address.length} ${address}${user}`;
    const known = this.#authors.get(name);
    this.#user = user;
    this.#address = address;
    this.#author = known ?? this.#authors.size;
    if (known === undefined) this.#authors.set(name, this.#author);
    return known === undefined;
  }

  #stepTo(timeMs: number): number {
    const stepMs = timeMs - this.#timeMs;
    this.#timeMs = timeMs;
    if (this.#earliestMs === 0 || timeMs < this.#earliestMs) this.#earliestMs = timeMs;
    if (timeMs > this.#latestMs) this.#latestMs = timeMs;
    return stepMs >= 0 ? 2 * stepMs : -2 * stepMs - 1;
  }
}

/** Parses the header of a stored row. `value` is copied. */
export function rowOf(first: number, value: Uint8Array): MetadataRow {
  const reader = readerOf(value);
  const last = first + reader.uint64();
  const earliestMs = reader.uint64();
  return { first, last, earliestMs, latestMs: earliestMs + reader.uint64(), value: new Uint8Array(value) };
}

export function decodeRow({ first, value }: MetadataRow): RevisionMetadata[] {
  const reader = readerOf(value);
  for (let i = 0; i < 3; i++) reader.uint64();
  const authors: Pick<RevisionMetadata, "user" | "address">[] = [];
  const entries: RevisionMetadata[] = [];
  let revision = first - 1;
  let knownMs = 0;
  while (reader.position < reader.end) {
    const head = reader.uint64();
    revision += 1 + ((head & SKIPS) === 0 ? 0 : reader.uint64());
    const step = reader.uint64() - 1;
    if (step > 0) knownMs += step % 2 === 0 ? step / 2 : -(step + 1) / 2;
    const author = Math.floor(head / AUTHOR_UNIT);
    if (author === authors.length) authors.push({ user: readText(reader), address: readText(reader) });
    const { user, address } = authors[author]!;
    entries.push({
      revision,
      timeMs: step < 0 ? 0 : knownMs,
      user,
      address,
      request: REVISION_REQUEST_KINDS[head % SKIPS]!,
    });
  }
  return entries;
}

function readerOf(bytes: Uint8Array): Reader {
  const reader = new Reader();
  reader.reset(bytes, 0, bytes.length);
  return reader;
}

function writeText(writer: Writer, text: string): void {
  const bytes = Buffer.from(text);
  writer.varint(bytes.length);
  writer.raw(bytes, 0, bytes.length);
}

function readText(reader: Reader): string {
  return Buffer.from(reader.bytes()).toString();
}
