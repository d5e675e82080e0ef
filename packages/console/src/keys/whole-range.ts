/** Reads all keys of a range with their values, at one revision and up to a size that a page can hold. */

import type { Member } from "../member/api-client.ts";
import { type KeyRange, keyAfter } from "../member/bytes.ts";
import { type KeyRecord, readRange } from "./key-calls.ts";

/** The most keys, and the most bytes of keys and values, that are read. */
export const KEY_COUNT_MAX = 50_000;
export const SIZE_BYTES_MAX = 32_000_000;

/** A request can limit only the number of keys, so the first page is small, and later ones aim at PAGE_BYTES. */
const FIRST_PAGE_KEYS = 8;
const PAGE_KEYS_MAX = 1000;
const PAGE_GROWTH = 4;
const PAGE_BYTES = 4_000_000;

export interface WholeRange {
  readonly revision: number;
  /** Sorted by key. */
  readonly records: readonly KeyRecord[];
}

/**
 * Reads `range` at `revision` (0: the latest). Resolves with null if it exceeds a limit, which for the number of keys
 * takes one request. Rejects with a CallError if any page fails, so the result is never partial.
 */
export async function readWholeRange(
  member: Member,
  range: KeyRange,
  revision: number,
  signal?: AbortSignal,
): Promise<WholeRange | null> {
  let limit = FIRST_PAGE_KEYS;
  let page = await readRange(member, range, { limit, revision }, signal);
  if (page.count > KEY_COUNT_MAX) return null;

  const readRevision = revision === 0 ? page.revision : revision;
  const records: KeyRecord[] = [];
  let sizeBytes = 0;
  for (;;) {
    const pageBytes = page.records.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    sizeBytes += pageBytes;
    if (sizeBytes > SIZE_BYTES_MAX) return null;

    records.push(...page.records);
    if (page.records.length === page.count) return { revision: readRevision, records };

    const fittingCount = Math.ceil((limit * PAGE_BYTES) / pageBytes);
    limit = Math.min(fittingCount, limit * PAGE_GROWTH, PAGE_KEYS_MAX);
    const rest = { key: keyAfter(records.at(-1)!.key), end: range.end };
    page = await readRange(member, rest, { limit, revision: readRevision }, signal);
  }
}
