/** What the tests of plans and of their callers put in place of a cluster and of temporary files. */
import * as fc from "fast-check";
import type { Version } from "../comparison.ts";
import type { ChangeList } from "../plan.ts";
import type { Failure, TxnRequest, TxnResponse } from "../store.ts";
import type { Change } from "../transaction.ts";

export class StoreFailure extends Error {
  readonly failure: Failure;

  constructor(failure: Failure) {
    super(failure);
    this.failure = failure;
  }
}

export function failureOf(error: unknown): Failure | null {
  return error instanceof StoreFailure ? error.failure : null;
}

export function newList(): ChangeList {
  const changes: Change[] = [];
  return {
    add: (version, tag) => void changes.push({ ...version, tag }),
    close() {},
    [Symbol.iterator]: () => changes.values(),
  };
}

/** A put, or a deletion if `value` is null. */
export interface Write {
  readonly key: string;
  readonly value: string | null;
  readonly lease: bigint;
}

/** The only lease that exists in a {@link ModelStore}. */
export const LIVING_LEASE = 7n;
export const ENDED_LEASE = 8n;

/** Generates histories with few values, so that writes often agree. */
export function writesOf(keys: readonly string[], leases: readonly bigint[] = []): fc.Arbitrary<Write[]> {
  const write = fc.record({
    key: fc.constantFrom(...keys),
    value: fc.constantFrom("", "1", "2", null),
    lease: fc.constantFrom(0n, 0n, 0n, LIVING_LEASE, ENDED_LEASE, ...leases),
  });
  return fc.array(write, { maxLength: 2 * keys.length, size: "max" });
}

export const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

/** A store with its whole history. */
export class ModelStore {
  /** Oldest first. A deletion has the create revision 0. */
  readonly records: Version[] = [];
  revision = 1;

  /** Gives each write a revision of its own. */
  write(writes: readonly Write[]): this {
    for (const write of writes) this.#commit([write]);
    return this;
  }

  /** Deletes all keys at one revision. */
  clear(): void {
    this.#commit(this.keysAt().map(({ key }) => ({ key: textOf(key), value: null, lease: 0n })));
  }

  /** Returns the key's last write or deletion. */
  lastRecord(key: string, revision: number = this.revision): Version | undefined {
    return this.records.findLast((record) => textOf(record.key) === key && record.modRevision <= revision);
  }

  get(key: string, revision?: number): Version | undefined {
    const record = this.lastRecord(key, revision);
    return record?.createRevision === 0 ? undefined : record;
  }

  /** Returns the keys that exist, in ascending order. */
  keysAt(revision?: number): Version[] {
    const names = new Set(this.records.map(({ key }) => textOf(key)));
    return [...names].sort().flatMap((key) => this.get(key, revision) ?? []);
  }

  /** Knows only compares of equal mod revisions. Throws StoreFailure for a put with a lease that has ended. */
  txn({ compare = [], success }: TxnRequest): TxnResponse {
    const succeeded = compare.every(
      ({ key, modRevision }) => (this.get(textOf(key))?.modRevision ?? 0) === modRevision,
    );
    const operations = succeeded ? success : [];
    const writes = operations.flatMap(({ requestPut: put, requestDeleteRange: deletion }): Write[] => {
      if (put) return [{ key: textOf(put.key), value: textOf(put.value), lease: put.lease }];
      return deletion ? [{ key: textOf(deletion.key), value: null, lease: 0n }] : [];
    });
    if (writes.some(({ lease }) => lease !== 0n && lease !== LIVING_LEASE)) throw new StoreFailure("lease-ended");

    this.#commit(writes);
    const responses = operations.map(({ requestRange }) => {
      const found = requestRange && this.get(textOf(requestRange.key));
      return { responseRange: requestRange && { kvs: found ? [found] : [] } };
    });
    return { header: { revision: this.revision }, succeeded, responses };
  }

  #commit(writes: readonly Write[]): void {
    const effective = writes.filter(({ key, value }) => value !== null || this.get(key) !== undefined);
    if (effective.length > 0) this.revision++;

    for (const { key, value, lease } of effective) {
      this.records.push({
        key: Buffer.from(key),
        value: Buffer.from(value ?? ""),
        lease: value === null ? 0n : lease,
        createRevision: value === null ? 0 : (this.get(key)?.createRevision ?? this.revision),
        modRevision: this.revision,
      });
    }
  }
}
