/** Deletes a range that a member has too little memory to delete at once (member/src/memory/memory-account.ts). */

import { keyAfter } from "@quorate/api";
import { methods } from "@quorate/client/cluster";
import { DELETE_TOO_LARGE, SMALL_DELETE_BYTES } from "@quorate/health";
import type { Session } from "../session/session.ts";
import { longCallLimits } from "./member-usage.ts";

/** The limits of one part. Each is a small delete. */
const PART_KEYS = 4000;
/** This is also less than a request, which holds the prefix and the part's last name. */
const PART_NAME_BYTES = SMALL_DELETE_BYTES / 4;
/**
 * A tombstone takes memory until it is compacted. The first compaction comes after this many keys, whose tombstones
 * fit in a full container, and each later one when the count has doubled, because
 * the earlier compactions have freed the memory for that many.
 */
const FIRST_COMPACTION_KEYS = 40_000;

/** The number of deleted keys, and the store's revision afterwards. */
export interface Deleted {
  readonly keyCount: number;
  readonly revision: number;
}

/** Calls `compact` between parts with what was deleted so far. Rejects with StoreError. */
export async function deleteInParts(
  session: Session,
  range: { readonly key: Uint8Array; readonly rangeEnd: Uint8Array },
  compact: (deleted: Deleted) => Promise<void>,
): Promise<Deleted> {
  const limits = longCallLimits(session);
  let keyCount = 0;
  let compactAtKeys = FIRST_COMPACTION_KEYS;
  let limit = 1;
  for (;;) {
    const listed = await session.call(methods.range, { ...range, limit, keysOnly: true }, limits);
    const { kvs, more } = listed;
    let nameBytes = 0;
    const part = kvs.filter((each, at) => {
      nameBytes += each.key.length;
      return at === 0 || nameBytes <= PART_NAME_BYTES;
    });
    const isLast = !more && part.length === kvs.length;
    const rangeEnd = isLast ? range.rangeEnd : keyAfter(part.at(-1)!.key);
    // A request may be too small for two long keys, or for one and the prefix.
    const request = part.length === 1 && !isLast ? { key: part[0]!.key } : { ...range, rangeEnd };

    const deletePart = () => session.call(methods.deleteRange, request, limits);
    const { deleted, header } = await deletePart().catch(async (error: Error) => {
      if (!error.message.includes(DELETE_TOO_LARGE)) throw error;

      // Other deletes have used up what a full container admits between two compactions.
      await compact({ keyCount, revision: listed.header!.revision });
      return deletePart();
    });

    keyCount += deleted;
    if (isLast) return { keyCount, revision: header!.revision };
    if (keyCount >= compactAtKeys) {
      await compact({ keyCount, revision: header!.revision });
      compactAtKeys = 2 * keyCount;
    }
    limit = Math.min(PART_KEYS, 2 * part.length);
  }
}
