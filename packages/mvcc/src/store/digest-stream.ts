/**
 * The digests of the stored records up to a compact revision, in ascending order. Storage computes them on another
 * thread (Storage.digestRecords), a little ahead of the compaction that consumes them (record-sweep.ts).
 */
import type { Backend } from "../backend/backend.ts";
import { DIGEST_FIELDS, type DigestRequest } from "../backend/storage.ts";

/** No further digests are requested while this many are waiting to be consumed. */
const BUFFERED_DIGESTS_MAX = 8192;

export class DigestStream {
  /** The record at which {@link next} has stopped. */
  main = 0;
  sub = 0;
  isTombstone = false;
  sizeBytes = 0;
  crc = 0;
  readonly #backend: Backend;
  /** The next request; null once storage has no more digests or the stream is closed. */
  #request: DigestRequest | null;
  #isRequesting = false;
  /** The batches that are not yet consumed, none of them empty, and the offset of the next digest in the first. */
  readonly #batches: Float64Array[] = [];
  #at = 0;
  #bufferedCount = 0;

  /** The backend's storage must implement `digestRecords`. */
  constructor(backend: Backend, request: DigestRequest) {
    this.#backend = backend;
    this.#request = request;
    this.#requestMore();
  }

  /** True if no digest is available yet, but storage may still deliver one. */
  get isWaiting(): boolean {
    return this.#bufferedCount === 0 && this.#request !== null;
  }

  /** Advances to the next digest. Returns false if none is available. */
  next(): boolean {
    const batch = this.#batches[0];
    if (batch === undefined) return false;
    const at = this.#at;
    this.main = batch[at]!;
    this.sub = batch[at + 1]! >>> 1;
    this.isTombstone = (batch[at + 1]! & 1) === 1;
    this.sizeBytes = batch[at + 2]!;
    this.crc = batch[at + 3]!;
    this.#bufferedCount--;
    this.#at += DIGEST_FIELDS;
    if (this.#at < batch.length) return true;
    this.#batches.shift();
    this.#at = 0;
    this.#requestMore();
    return true;
  }

  /** Stops requesting digests. */
  close(): void {
    this.#request = null;
  }

  #requestMore(): void {
    if (this.#request === null || this.#isRequesting || this.#bufferedCount >= BUFFERED_DIGESTS_MAX) return;
    this.#isRequesting = true;
    this.#backend.storage.digestRecords!(this.#request, (digests) => this.#receive(digests));
  }

  #receive(digests: Float64Array): void {
    this.#isRequesting = false;
    if (this.#request === null || digests.length === 0) return this.close();
    const last = digests.length - DIGEST_FIELDS;
    this.#request = { ...this.#request, from: { main: digests[last]!, sub: (digests[last + 1]! >>> 1) + 1 } };
    // Storage may still hold records that the previous compaction has dropped. They must be left out at once, because
    // the backend forgets them with the next flush.
    let length = 0;
    for (let at = 0; at < digests.length; at += DIGEST_FIELDS) {
      if (this.#backend.isDropped(digests[at]!, digests[at + 1]! >>> 1, (digests[at + 1]! & 1) === 1)) continue;
      for (let field = 0; field < DIGEST_FIELDS; field++) digests[length++] = digests[at + field]!;
    }
    if (length > 0) this.#batches.push(digests.subarray(0, length));
    this.#bufferedCount += length / DIGEST_FIELDS;
    this.#requestMore();
  }
}
