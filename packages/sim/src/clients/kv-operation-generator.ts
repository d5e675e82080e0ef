/**
 * Generates random KV operations. Keys are divided into groups with a common prefix ("ka0", "ka1", "kb0", …). Each
 * write of an ordinary transaction uses a different group, because the API rejects a transaction that could write a key
 * twice.
 *
 * Revisions and compare operands are chosen near the actual ones, so that compares both succeed and fail, and reads hit
 * the boundaries of the retained history.
 */

import type { Prng } from "../engine/prng.ts";
import type { Compare, Delete, KeyRange, KvOperation, Put, Range, Txn } from "../oracles/kv-model.ts";
import type { Ledger } from "../oracles/revision-ledger.ts";
import { KEY_PREFIX } from "../oracles/strict-serializability.ts";

export interface KeySpace {
  /** The key groups, one letter each. */
  readonly groups: readonly string[];
  readonly keysPerGroup: number;
  /** Values are padded to this length. */
  readonly valueBytes: number;
  /**
   * How rare bulk writes are: on average one write in this many. A bulk write puts more keys than one page of the key
   * index holds. 0 disables bulk writes.
   */
  readonly bulkOneIn: number;
}

/** The number of keys that a bulk write puts in each of three key groups (keys with a common prefix). */
const BULK_KEYS = 90;

export class KvOperationGenerator {
  readonly #rng: Prng;
  readonly #space: KeySpace;
  readonly #ledger: Ledger;

  constructor(rng: Prng, space: KeySpace, ledger: Ledger) {
    this.#rng = rng;
    this.#space = space;
    this.#ledger = ledger;
  }

  /** Returns a random write. Every value that it puts begins with `tag`. */
  write(tag: string): KvOperation {
    const rng = this.#rng;
    const { groups, bulkOneIn } = this.#space;
    // Bulk writes are more frequent at the start, so that short runs also get a large index.
    if (rng.oneIn(this.#ledger.revision < 20 ? Math.min(4, bulkOneIn) : bulkOneIn)) return this.#bulk(tag);
    if (rng.oneIn(20)) return this.#overlappingTxn(tag);
    if (rng.oneIn(3)) return this.#txn(tag, groups, 2);
    return this.#change(tag, rng.pick(groups));
  }

  read(): KvOperation {
    const rng = this.#rng;
    const serializable = rng.oneIn(6);
    if (rng.oneIn(3)) return { kind: "range", key: this.#key(), serializable };
    if (rng.oneIn(8)) return { kind: "range", ...this.keys(), revision: -1, serializable };
    if (rng.oneIn(6)) return { ...this.#plainRange(), serializable, streamed: true };
    if (!rng.oneIn(5)) return { ...this.#range(), serializable };
    const branch = (): Range[] => this.#some(1, 2, () => ({ ...this.#range(), serializable }));
    return { kind: "txn", compares: this.#some(0, 2, () => this.#compare()), success: branch(), failure: branch() };
  }

  /**
   * Returns a random key range: one key, one group, all keys of the KV clients, or a range that includes other actors'
   * keys.
   */
  keys(): KeyRange {
    const rng = this.#rng;
    if (rng.oneIn(3)) return { key: this.#key() };
    if (rng.oneIn(3)) return prefixed(KEY_PREFIX + rng.pick(this.#space.groups));
    if (rng.oneIn(3)) return { key: rng.oneIn(2) ? "\0" : this.#key(), end: "\0" };
    return rng.oneIn(3) ? { key: this.#key(), end: `${this.#key()}9` } : prefixed(KEY_PREFIX);
  }

  /** Returns a revision near the current or the compacted revision, on either side, or any revision between the two. */
  revision(): number {
    const rng = this.#rng;
    const { revision, compactRevision } = this.#ledger;
    const between = Math.floor(rng.between(compactRevision, revision));
    return Math.max(1, rng.pick([revision + 2 - rng.below(8), compactRevision + rng.pick([-1, 0, 0, 1]), between]));
  }

  #key(group: string = this.#rng.pick(this.#space.groups)): string {
    return `${KEY_PREFIX}${group}${this.#rng.below(this.#space.keysPerGroup)}`;
  }

  #change(tag: string, group: string): Put | Delete {
    const rng = this.#rng;
    const key = this.#key(group);
    const prevKv = rng.oneIn(3);
    if (rng.oneIn(4)) return { kind: "delete", ...(rng.oneIn(2) ? { key } : prefixed(KEY_PREFIX + group)), prevKv };
    return { kind: "put", key, value: rng.oneIn(10) ? null : tag.padEnd(this.#space.valueBytes, "_"), prevKv };
  }

  /**
   * Returns a transaction that might write a key twice. The writes are either in the branch that executes or in the
   * other branch.
   */
  #overlappingTxn(tag: string): Txn {
    const writes = this.#some(2, 4, () => this.#change(tag, this.#rng.pick(this.#space.groups)));
    const isAccepted = !this.#rng.oneIn(4);
    return { kind: "txn", compares: [], success: isAccepted ? writes : [], failure: isAccepted ? [] : writes };
  }

  /** Returns a bulk write. A branch is limited to 128 operations, so each group's puts form a nested transaction. */
  #bulk(tag: string): Txn {
    const always = (success: KvOperation[]): Txn => ({ kind: "txn", compares: [], success, failure: [] });
    const fill = (group: string): Txn => {
      const first = 100 + this.#rng.below(BULK_KEYS / 3);
      const keys = Array.from({ length: BULK_KEYS }, (_each, at) => `${KEY_PREFIX}${group}${first + at}`);
      return always(keys.map((key) => ({ kind: "put", key, value: tag })));
    };
    return always(this.#space.groups.slice(0, 3).map(fill));
  }

  #txn(tag: string, groups: readonly string[], depth: number): Txn {
    const rng = this.#rng;
    const branch = (least: number): KvOperation[] => {
      const free = [...groups];
      return this.#some(least, 3, () => {
        if (free.length === 0 || rng.oneIn(3)) return this.#range();
        if (depth > 0 && rng.oneIn(5)) return this.#txn(tag, free.splice(0, 2), depth - 1);
        return this.#change(tag, free.splice(rng.below(free.length), 1)[0]!);
      });
    };
    return { kind: "txn", compares: this.#some(0, 2, () => this.#compare()), success: branch(1), failure: branch(0) };
  }

  #compare(): Compare {
    const rng = this.#rng;
    const key = this.#key();
    const field = rng.pick(["value", "version", "createRevision", "modRevision", "lease"] as const);
    const absent = field === "value" ? "" : field === "lease" ? 0n : 0;
    const operand = this.#ledger.keyAt(key, this.#ledger.revision - rng.below(3))?.[field] ?? absent;
    return {
      ...(rng.oneIn(4) ? this.keys() : { key }),
      field,
      is: rng.pick(["=", "=", "=", "!=", "<", ">"]),
      operand,
    };
  }

  /** Returns a range request that uses only the options that RangeStream supports. */
  #plainRange(): Range {
    const rng = this.#rng;
    return {
      kind: "range",
      ...this.keys(),
      ...(rng.oneIn(3) && { revision: this.revision() }),
      ...(rng.oneIn(3) && { limit: rng.pick([1, 2, 3, 15]) }),
      keysOnly: rng.oneIn(6),
      countOnly: rng.oneIn(10),
    };
  }

  #range(): Range {
    const rng = this.#rng;
    const sortBy = rng.pick(["key", "value", "version", "createRevision", "modRevision"] as const);
    const bound = rng.pick(["minModRevision", "maxModRevision", "minCreateRevision", "maxCreateRevision"]);
    return {
      ...this.#plainRange(),
      ...(rng.oneIn(3) && { sortBy, descending: rng.oneIn(2) }),
      ...(rng.oneIn(5) && { [bound]: this.revision() }),
    };
  }

  #some<T>(least: number, most: number, make: () => T): T[] {
    return Array.from({ length: least + this.#rng.below(most - least + 1) }, make);
  }
}

/** Returns the range of all keys with this prefix. */
export function prefixed(prefix: string): KeyRange {
  return { key: prefix, end: prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1) };
}
