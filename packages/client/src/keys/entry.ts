/**
 * A key-value pair at some revision. The value is decoded on first access, so an undecodable value affects only code
 * that reads it.
 */
import type { KeyValue } from "@quorate/api/messages";
import { type Codec, decodeValue } from "./codec.ts";
import type { KeySpace } from "./key-space.ts";

/** A key-value pair as it was read. Without a codec, the value is a string, or undefined if the key does not exist. */
export class Entry<Value = string | undefined> {
  /** The key, without the client's namespace. */
  readonly key: string;
  /** The key's modification revision; 0 if the key does not exist. Pass it to `key.unchangedSince(revision)`. */
  readonly revision: number;
  /** The revision at which the key was created; 0 if it does not exist. */
  readonly createRevision: number;
  /** The number of writes to the key since its creation; 0 if it does not exist. */
  readonly version: number;
  /** The ID of the lease that the key is attached to; 0n for none. */
  readonly lease: bigint;
  /** The store revision at which the entry was read. To continue with a watch, start at the next revision. */
  readonly readRevision: number;
  /** The raw value. */
  readonly bytes: Uint8Array;
  readonly #space: KeySpace;
  readonly #stored: Uint8Array;
  readonly #codec: Codec<Value>;
  #value: Value | undefined;
  #isDecoded = false;

  /** @internal */
  constructor(space: KeySpace, codec: Codec<Value>, kv: KeyValue, readRevision: number) {
    this.key = space.name(kv.key);
    this.revision = kv.modRevision;
    this.createRevision = kv.createRevision;
    this.version = kv.version;
    this.lease = kv.lease;
    this.readRevision = readRevision;
    this.bytes = kv.value;
    this.#space = space;
    this.#stored = kv.key;
    this.#codec = codec;
  }

  /** The key as bytes. Use it for keys that are not valid UTF-8, for which `key` contains U+FFFD. */
  get keyBytes(): Uint8Array {
    return this.#space.nameBytes(this.#stored);
  }

  /** The decoded value; undefined if the key does not exist. Throws CodecError if the codec cannot decode it. */
  get value(): Value {
    if (!this.#isDecoded && this.version > 0) {
      this.#value = decodeValue(this.#codec, this.bytes, this.key);
      this.#isDecoded = true;
    }
    return this.#value as Value;
  }

  toJSON(): object {
    const { key, value, revision, createRevision, version, lease } = this;
    return { key, value, revision, createRevision, version, lease: String(lease) };
  }
}

/** Makes console.log show the decoded value, or the error if it cannot be decoded. */
Object.defineProperty(Entry.prototype, Symbol.for("nodejs.util.inspect.custom"), {
  value(this: Entry<unknown>): object {
    try {
      return this.toJSON();
    } catch (error) {
      const { key, revision } = this;
      return { key, value: String(error), revision };
    }
  },
});
