/**
 * A key-value pair at some revision, as a plain object that programs can copy, compare and send to a worker.
 *
 * Two properties are not enumerable, so that copying or printing an entry never throws. One is `lease`, because
 * JSON.stringify rejects a bigint; copies have `leaseId`. The other is a `value` that cannot be decoded, which throws
 * only when it is read.
 */
import type { KeyValue } from "@quorate/api/messages";
import type { CodecError } from "../errors.ts";
import { INSPECT } from "../visible-fields.ts";
import { type Codec, decodeValue, schemaOf } from "./codec.ts";
import { noteStrippedFields } from "./dropped-fields.ts";
import type { KeySpace } from "./key-space.ts";

// This is a class only for the compiler, which leaves a class's accessors and methods out of the type of `{ ...entry }`.

/**
 * A key-value pair as it was read. Without a codec, the value is a string, or undefined if the key does not exist.
 *
 * Entries and watch events are plain objects, so spread, structuredClone, postMessage, JSON.stringify and deep equality
 * work on them, and on the results that contain them. A copy lacks `lease`, and a `value` that cannot be decoded.
 * JSON.stringify and console.log leave out the raw bytes and `readRevision`, and write `lease` as text.
 */
export declare class Entry<Value = string | undefined> {
  /** The key, without the client's namespace. */
  readonly key: string;
  /**
   * The decoded value; undefined if the key does not exist. If the codec cannot decode it, reading this property throws
   * CodecError, and the list or watch goes on.
   */
  readonly value: Value;
  /** The key's modification revision; 0 if the key does not exist. Pass it to `key.unchangedSince(revision)`. */
  readonly revision: number;
  /** The revision at which the key was created; 0 if it does not exist. */
  readonly createRevision: number;
  /** The number of writes to the key since its creation; 0 if it does not exist. */
  readonly version: number;
  /** {@link lease} in decimal digits; "0" for none. */
  readonly leaseId: string;
  /** The store revision at which the entry was read. To continue with a watch, start at the next revision. */
  readonly readRevision: number;
  /** The raw value. */
  readonly bytes: Uint8Array;
  /** The key as bytes. Use it for keys that are not valid UTF-8, for which `key` contains U+FFFD. */
  readonly keyBytes: Uint8Array;
  /** The ID of the lease that the key is attached to; 0n for none. A copy of the entry has only {@link leaseId}. */
  get lease(): bigint;
  toJSON(): object;
}

/** The fields that a watch event has beyond those of an entry. */
interface Change<Value> {
  readonly type: "put" | "delete";
  readonly previous: Entry<Value> | undefined;
}

/** Converts a key-value message to an entry, or with `change` to a watch event. */
export function toEntry<Value>(
  space: KeySpace,
  codec: Codec<Value>,
  kv: KeyValue,
  readRevision: number,
  change?: Change<Value>,
): Entry<Value> {
  const key = space.name(kv.key);
  const entry = {
    key,
    value: undefined as Value,
    revision: kv.modRevision,
    createRevision: kv.createRevision,
    version: kv.version,
    leaseId: kv.lease === 0n ? "0" : String(kv.lease),
    readRevision,
    bytes: kv.value,
    keyBytes: space.nameBytes(kv.key),
  };
  if (change !== undefined) Object.assign(entry, change);
  Object.defineProperty(entry, "lease", { value: kv.lease });
  Object.defineProperty(entry, "toJSON", TO_JSON);
  Object.defineProperty(entry, INSPECT, TO_SHOWN);
  if (kv.version > 0) setValue(entry, codec, kv.value, key);
  if (schemaOf(codec) !== null && isReadable(entry as Entry<Value>)) noteStrippedFields(codec, kv, entry.value);
  return entry as Entry<Value>;
}

/** Sets `value` to the decoded bytes. If they cannot be decoded, `value` is not enumerable, and throws when it is read. */
export function setValue<Value>(target: { value: Value }, codec: Codec<Value>, stored: Uint8Array, key: string): void {
  try {
    target.value = codec.decode(stored);
    // An asynchronous codec or schema check must not end the program over a value that nobody reads.
    if (target.value instanceof Promise) target.value.catch(() => {});
  } catch {
    Object.defineProperty(target, "value", { enumerable: false, get: () => decodeValue(codec, stored, key) });
  }
}

/** True if the entry's value was decoded. */
export function isReadable(entry: Entry<unknown>): boolean {
  return Object.prototype.propertyIsEnumerable.call(entry, "value");
}

/**
 * Receives a stored value that cannot be decoded. `error` names the key and the reason, and `entry` has the revision and
 * the raw bytes. An exception that it throws is an unhandled rejection.
 */
export type InvalidValueHandler = (error: CodecError, entry: Omit<Entry<unknown>, "value">) => void;

/** Throws TypeError at the call, rather than at the first invalid value. */
export function checkInvalidValueHandler(onInvalid: InvalidValueHandler | undefined): void {
  if (onInvalid !== undefined && typeof onInvalid !== "function") throw new TypeError("onInvalid has to be a function");
}

/** Reports that `codec` cannot decode `entry`. The handler runs in a microtask, so it never sees half a revision. */
export function reportInvalid(entry: Entry<unknown>, codec: Codec<unknown>, onInvalid: InvalidValueHandler): void {
  try {
    decodeValue(codec, entry.bytes, entry.key);
  } catch (error) {
    void Promise.resolve().then(() => onInvalid(error as CodecError, entry));
  }
}

const TO_JSON: PropertyDescriptor = {
  writable: true,
  configurable: true,
  value(this: Entry<unknown> & Partial<Change<unknown>>): object {
    const { type, key, value, revision, createRevision, version, leaseId, previous } = this;
    const fields = { key, value, revision, createRevision, version, lease: leaseId };
    if (type === undefined) return fields;
    return previous === undefined ? { type, ...fields } : { type, ...fields, previous };
  },
};

/** Makes console.log omit the raw bytes, and show the error of a value that cannot be decoded. */
const TO_SHOWN: PropertyDescriptor = {
  value(this: Entry<unknown>): object {
    try {
      return this.toJSON();
    } catch (error) {
      const { key, revision } = this;
      return { key, value: String(error), revision };
    }
  },
};
