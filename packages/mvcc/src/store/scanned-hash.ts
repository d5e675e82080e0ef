/**
 * Computes HashKV (hash.ts) of a database without its key index, so that a backup can be verified beside a member whose
 * own index fills the memory. It scans the records three times, and takes 18 bytes for each record up to the compact
 * revision, whatever the length of its key.
 *
 * Keys are told apart by 64 bits of a hash. If two collide, the result is wrong, and so the verification fails.
 */
import { crc32c } from "@quorate/crc32c";
import { REVISION_KEY_BYTES, writeRevisionKey } from "../backend/revision-key.ts";
import type { Storage } from "../backend/storage.ts";
import { storedCompactions } from "./compactor.ts";
import type { KvHash } from "./hash.ts";
import { RecordView } from "./key-value.ts";

type Records = Pick<Storage, "get" | "scanRecords">;

/** A key as two halves of its hash. */
interface Fingerprint {
  high: number;
  low: number;
}

/**
 * Returns the hash that a member has at `revision`, if a key exists then, and the one that it has if none does. Telling
 * which holds would take a fingerprint of every key. Another `seed` makes other keys collide.
 */
export function scannedHashes(storage: Records, revision: number, seed: number): readonly [KvHash, KvHash] {
  const compactRevision = storedCompactions(storage).scheduled;
  const newest = findNewestRecords(storage, { revision, compactRevision }, seed);

  const revisionKey = new Uint8Array(REVISION_KEY_BYTES + 1);
  const fingerprint = new Fingerprinter(seed);
  let withKeys = crc32c(Buffer.from("key"));
  let withoutKeys = withKeys;
  let number = 0;

  storage.scanRecords(0, 0, {
    visit(main, sub, isTombstone, bytes, start, end) {
      if (main > revision) return false;
      number++;

      const isRecent = main > compactRevision;
      const fate = isRecent || isTombstone ? null : newest.fateOf(fingerprint.of(main, sub, bytes, start, end), number);
      const keyBytes = writeRevisionKey(revisionKey, 0, main, sub, isTombstone);

      if (isRecent || fate === "current")
        withKeys = crc32c(bytes, crc32c(revisionKey, withKeys, 0, keyBytes), start, end);
      if (isRecent || fate === "current" || fate === "changed-since")
        withoutKeys = crc32c(bytes, crc32c(revisionKey, withoutKeys, 0, keyBytes), start, end);
      return true;
    },
  });

  return [
    { hash: withKeys, revision, compactRevision },
    { hash: withoutKeys, revision, compactRevision },
  ];
}

function findNewestRecords(
  storage: Records,
  { revision, compactRevision }: Omit<KvHash, "hash">,
  seed: number,
): NewestRecords {
  let compactedCount = 0;
  storage.scanRecords(0, 0, {
    visit(main) {
      if (main <= compactRevision) compactedCount++;
      return main <= compactRevision;
    },
  });

  const newest = new NewestRecords(compactedCount);
  const fingerprint = new Fingerprinter(seed);
  let number = 0;
  storage.scanRecords(0, 0, {
    visit(main, sub, _isTombstone, bytes, start, end) {
      if (main > revision || compactedCount === 0) return false;

      const key = fingerprint.of(main, sub, bytes, start, end);
      if (main <= compactRevision) newest.set(key, ++number);
      else newest.markChanged(key);
      return true;
    },
  });
  return newest;
}

/** For each key, its newest record up to the compact revision. Records are numbered from 1, in the order of the scan. */
class NewestRecords {
  readonly #highs: Int32Array;
  readonly #lows: Int32Array;
  /** 0 in a free slot, and negated if the key has changed after the compact revision. */
  readonly #numbers: Int32Array;

  constructor(keyCountMax: number) {
    const slotCount = Math.floor(1.5 * keyCountMax) + 1;
    this.#highs = new Int32Array(slotCount);
    this.#lows = new Int32Array(slotCount);
    this.#numbers = new Int32Array(slotCount);
  }

  set(key: Fingerprint, number: number): void {
    const slot = this.#slotOf(key);
    this.#highs[slot] = key.high;
    this.#lows[slot] = key.low;
    this.#numbers[slot] = number;
  }

  markChanged(key: Fingerprint): void {
    const slot = this.#slotOf(key);
    this.#numbers[slot] = -Math.abs(this.#numbers[slot]!);
  }

  fateOf(key: Fingerprint, number: number): "current" | "changed-since" | "compacted" {
    const newest = this.#numbers[this.#slotOf(key)]!;
    if (newest === number) return "current";
    return newest === -number ? "changed-since" : "compacted";
  }

  /** Returns the key's slot, or the free one where it belongs. A third of the slots stays free. */
  #slotOf({ high, low }: Fingerprint): number {
    const slotCount = this.#numbers.length;
    for (let slot = (low >>> 0) % slotCount; ; slot = (slot + 1) % slotCount) {
      if (this.#numbers[slot] === 0 || (this.#highs[slot] === high && this.#lows[slot] === low)) return slot;
    }
  }
}

class Fingerprinter {
  readonly #seed: number;
  readonly #view = new RecordView();
  readonly #result: Fingerprint = { high: 0, low: 0 };

  constructor(seed: number) {
    this.#seed = seed;
  }

  /** The result is borrowed until the next call. The empty record of a revision bump counts as a put of the empty key. */
  of(main: number, sub: number, bytes: Uint8Array, start: number, end: number): Fingerprint {
    let high = this.#seed | 0;
    let low = ~this.#seed;

    if (start < end) {
      this.#view.parse(bytes, start, end, main, sub);
      const { buffer, keyStart, keyEnd } = this.#view;
      // The multipliers are MurmurHash3's. The added 1 keeps a state of 0 from swallowing zero bytes.
      for (let at = keyStart; at < keyEnd; at++) {
        high = Math.imul((high ^ buffer[at]!) + 1, 0x85ebca6b);
        high ^= high >>> 15;
        low = Math.imul((low ^ buffer[at]!) + 1, 0xc2b2ae35);
        low ^= low >>> 13;
      }
    }

    this.#result.high = high;
    this.#result.low = low;
    return this.#result;
  }
}
