/**
 * A naive reference model of the KV service. It reads keys from the revision ledger (the simulator's reference history
 * of all keys). It executes an operation at a given revision, and returns either the response and events or the reasons
 * to reject the operation. It shares no code with the store.
 */
import { isSameKey, isSameList, type KeyEvent, type KeyState, type Ledger } from "./revision-ledger.ts";

export interface KeyRange {
  readonly key: string;
  /** The exclusive end of the range. Empty or missing selects only `key`, and "\0" selects all keys from `key` on. */
  readonly end?: string;
}

export type KeyField = "key" | "value" | "version" | "createRevision" | "modRevision" | "lease";

export interface Range extends KeyRange {
  readonly kind: "range";
  /** The revision to read at. 0 or less means the current revision. */
  readonly revision?: number;
  readonly limit?: number;
  readonly sortBy?: Exclude<KeyField, "lease">;
  readonly descending?: boolean;
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
  readonly minModRevision?: number;
  readonly maxModRevision?: number;
  readonly minCreateRevision?: number;
  readonly maxCreateRevision?: number;
  readonly serializable?: boolean;
  /** If true, the client calls RangeStream, which returns the same result in chunks. */
  readonly streamed?: boolean;
}

export interface Put {
  readonly kind: "put";
  readonly key: string;
  /** Null keeps the value (ignore_value). */
  readonly value: string | null;
  /** The lease to attach. 0 or missing detaches the key from its lease, and null keeps the lease (ignore_lease). */
  readonly lease?: bigint | null;
  readonly prevKv?: boolean;
}

export interface Delete extends KeyRange {
  readonly kind: "delete";
  readonly prevKv?: boolean;
}

export interface Compare extends KeyRange {
  readonly field: Exclude<KeyField, "key">;
  readonly is: "=" | "!=" | "<" | ">";
  readonly operand: string | number | bigint;
}

export interface Txn {
  readonly kind: "txn";
  readonly compares: readonly Compare[];
  readonly success: readonly KvOperation[];
  readonly failure: readonly KvOperation[];
}

export type KvOperation = Range | Put | Delete | Txn;

/** The response to any kind of operation. Fields that do not apply have the values of {@link EMPTY_RESPONSE}. */
export interface KvResponse {
  /** The header revision. It is 0 for a nested transaction, which has no header. */
  readonly revision: number;
  /** The keys that a range returned, or the previous key-values of a put or delete. */
  readonly keys: readonly KeyState[];
  /** The number of keys in the range, or of deleted keys. */
  readonly count: number;
  readonly more: boolean;
  readonly succeeded: boolean;
  readonly responses: readonly KvResponse[];
}

export const EMPTY_RESPONSE: KvResponse = {
  revision: 0,
  keys: [],
  count: 0,
  more: false,
  succeeded: false,
  responses: [],
};

export type ModelRejection = "Compacted" | "DuplicateKey" | "FutureRevision" | "KeyNotFound";

/**
 * The result of executing one operation in the reference model, on the keys as of one revision. The reference history
 * (`ledger`) is not modified.
 */
export class Execution {
  /**
   * If not empty, the operation must be rejected for one of these reasons, and `response` and `events` are meaningless.
   */
  readonly rejections: ModelRejection[] = [];
  readonly events: KeyEvent[] = [];
  readonly response: KvResponse;
  readonly #ledger: Ledger;
  readonly #before: number;
  readonly #compacted: number;

  constructor(ledger: Ledger, operation: KvOperation, at: { revision: number; compactRevision: number }) {
    this.#ledger = ledger;
    this.#before = at.revision;
    this.#compacted = at.compactRevision;
    this.response = { ...this.#execute(operation), revision: this.#revision };
  }

  /** The store's revision as the operation sees it. All changes of one operation share the next revision. */
  get #revision(): number {
    return this.#before + (this.events.length > 0 ? 1 : 0);
  }

  #execute(operation: KvOperation): KvResponse {
    if (operation.kind === "txn") {
      if ([operation.success, operation.failure].some(writesKeyTwice)) this.rejections.push("DuplicateKey");
      const succeeded = operation.compares.every((compare) => this.#holds(compare));
      const answers = (succeeded ? operation.success : operation.failure).map((each) => this.#execute(each));
      return { ...EMPTY_RESPONSE, succeeded, responses: answers };
    }
    const fields = operation.kind === "range" ? this.#range(operation) : this.#write(operation);
    return { ...EMPTY_RESPONSE, ...fields, revision: this.#revision };
  }

  #write(write: Put | Delete): Partial<KvResponse> {
    const old = this.#present(write);
    const keys = write.prevKv === true ? old : [];
    if (write.kind === "delete") {
      for (const { key } of old) this.events.push({ key, state: null });
      return { keys, count: old.length };
    }
    const [previous] = old;
    if ((write.value === null || write.lease === null) && previous === undefined) this.rejections.push("KeyNotFound");
    const { key } = write;
    const value = write.value ?? previous?.value ?? "";
    const lease = (write.lease === null ? previous?.lease : write.lease) ?? 0n;
    const modRevision = this.#before + 1;
    const createRevision = previous?.createRevision ?? modRevision;
    const version = (previous?.version ?? 0) + 1;
    this.events.push({ key, state: { key, value, lease, createRevision, modRevision, version } });
    return { keys };
  }

  #range(range: Range): Partial<KvResponse> {
    const { revision = 0, limit = Number.POSITIVE_INFINITY, sortBy = "key" } = range;
    if (revision > this.#before) this.rejections.push("FutureRevision");
    if (revision > 0 && revision < this.#compacted) this.rejections.push("Compacted");
    const all = revision > 0 ? this.#stored(range, revision) : this.#present(range);
    if (range.countOnly === true) return { count: all.length };
    const passed = all
      .filter(({ modRevision }) => isWithin(modRevision, range.minModRevision, range.maxModRevision))
      .filter(({ createRevision }) => isWithin(createRevision, range.minCreateRevision, range.maxCreateRevision))
      .sort((a, b) => order(a[sortBy], b[sortBy]) * (range.descending === true ? -1 : 1));
    const bare = (key: KeyState): KeyState => ({ ...key, value: "" });
    const keys = passed.slice(0, limit);
    return { keys: range.keysOnly === true ? keys.map(bare) : keys, count: all.length, more: passed.length > limit };
  }

  /** Evaluates a compare. Compares, including nested ones, see none of the transaction's own changes. */
  #holds(compare: Compare): boolean {
    const keys = this.#stored(compare, this.#before);
    if (keys.length === 0 && compare.field === "value") return false;
    const values = keys.length === 0 ? [0] : keys.map((key) => key[compare.field]);
    return values.every((value) => {
      const sign = order(value, compare.operand);
      return { "=": sign === 0, "!=": sign !== 0, "<": sign < 0, ">": sign > 0 }[compare.is];
    });
  }

  #stored(range: KeyRange, revision: number): KeyState[] {
    return this.#ledger.keysWhere((key) => covers(range, key), revision);
  }

  /** Returns the keys in the range, including the operation's changes so far. */
  #present(range: KeyRange): KeyState[] {
    let keys = this.#stored(range, this.#before);
    for (const { key, state } of this.events) {
      if (covers(range, key)) keys = [...keys.filter((each) => each.key !== key), ...(state === null ? [] : [state])];
    }
    return keys.sort((a, b) => order(a.key, b.key));
  }
}

export function covers({ key: first, end = "" }: KeyRange, key: string): boolean {
  return end === "" ? key === first : key >= first && (end === "\0" || key < end);
}

/** True if the branch writes a key twice. Nested transactions are ignored, because no client repeats a key in one. */
function writesKeyTwice(branch: readonly KvOperation[]): boolean {
  const writes = branch.filter((each) => each.kind === "put" || each.kind === "delete");
  return writes.some((put) => put.kind === "put" && writes.some((other) => other !== put && covers(other, put.key)));
}

export function isSameResponse(a: KvResponse, b: KvResponse): boolean {
  const isSameHead = a.revision === b.revision && a.count === b.count && a.more === b.more;
  const isSameTxn = a.succeeded === b.succeeded && isSameList(a.responses, b.responses, isSameResponse);
  return isSameHead && isSameTxn && isSameList(a.keys, b.keys, isSameKey);
}

function isWithin(value: number, min = 0, max: number = Number.POSITIVE_INFINITY): boolean {
  return value >= min && value <= max;
}

function order<T extends string | number | bigint>(a: T, b: T): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
