/** Bulk writes, split into transactions that fit a member's limits. */
import type { ClientCore } from "../core.ts";
import { Key } from "../key.ts";
import { bytes, type Codec, encodeValue, mayBeRounded, text } from "../keys/codec.ts";
import { warnOfDroppedFields } from "../keys/dropped-fields.ts";
import type { KeyName, KeySpace } from "../keys/key-space.ts";
import { type CallOptions, callOptionsOf } from "../keys/options.ts";
import { restoreDigits } from "../keys/rewritten-value.ts";
import { expires, type TtlOptions, withExpiry } from "../lease/key-expiry.ts";
import { checkLease, type PutOptions, put } from "./operation.ts";
import { Txn } from "./txn.ts";

/** The options of `store.putAll`. */
export interface PutAllOptions extends CallOptions, TtlOptions {
  /** Attach all keys to this lease. Default: no lease. */
  readonly lease?: PutOptions["lease"];
}

/** The result of `store.putAll`. */
export interface AllWritten {
  /** The store revision after the last write. */
  readonly revision: number;
  /** The number of keys written. */
  readonly count: number;
}

/**
 * The maximum number of operations in one transaction. This constant and `BYTES_MAX` stay within the default limits of
 * a member: 128 operations per transaction, and 1.5 MiB per request.
 */
const OPERATIONS_MAX = 128;
const BYTES_MAX = 512 * 1024;

/** The input of `store.putAll`: values by key, as an object, a Map, or any iterable of pairs. */
export type NamedValues<Value = string> =
  Readonly<Record<string, Value>> | Iterable<readonly [KeyName, Value]> | AsyncIterable<readonly [KeyName, Value]>;

export async function putAll<Value>(
  core: ClientCore,
  space: KeySpace,
  values: NamedValues<Value>,
  options: PutAllOptions & { readonly codec?: Codec<Value> | undefined },
): Promise<AllWritten> {
  const { codec = text as Codec<unknown> as Codec<Value>, lease: shared = 0n, ttl } = options;
  const isExpiring = expires(options);
  if (!isExpiring) checkLease(options);
  let revision = 0;
  let count = 0;
  /** The writes of the next transaction, by full key. A transaction may write each key only once. */
  const operations = new Map<string, readonly [Key<Uint8Array>, Uint8Array]>();
  let sizeBytes = 0;
  const commit = (lease: PutOptions["lease"], limits: CallOptions): Promise<{ readonly revision: number }> => {
    const puts = Array.from(operations.values(), ([key, encoded]) => put(key, encoded, { lease }));
    return new Txn(core.cluster, space).then(...puts).commit(limits);
  };
  const write = async (): Promise<void> => {
    if (operations.size === 0) return;
    ({ revision } = await (isExpiring
      ? withExpiry(core, { ...callOptionsOf(options), ttl }, commit)
      : commit(shared, callOptionsOf(options))));
    count += operations.size;
    operations.clear();
    sizeBytes = 0;
  };
  for await (const [name, value] of isIterable(values) ? values : Object.entries(values)) {
    const key = new Key(core, space, name, bytes);
    const id = Buffer.from(key.stored).toString("latin1");
    let encoded = encodeValue(codec, value, key.name);
    warnOfDroppedFields(codec, key.stored, key.name, encoded);
    if (mayBeRounded(codec, encoded)) encoded = await restoreDigits(core.cluster, key, encoded, options);

    const itsBytes = key.stored.length + encoded.length;
    if (operations.size === OPERATIONS_MAX || sizeBytes + itsBytes > BYTES_MAX || operations.has(id)) await write();
    operations.set(id, [key, encoded]);
    sizeBytes += itsBytes;
  }
  await write();
  return { revision, count };
}

function isIterable<Value>(
  values: NamedValues<Value>,
): values is Exclude<NamedValues<Value>, Readonly<Record<string, Value>>> {
  return Symbol.iterator in values || Symbol.asyncIterator in values;
}
