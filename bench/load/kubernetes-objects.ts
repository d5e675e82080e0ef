/**
 * Generates writes like those of Kubernetes' API server: each is a transaction that puts the object if its key has the
 * expected mod revision, and reads it otherwise.
 *
 * Encoding 12 kB of JSON per call would take CPU from the server. So a transaction is encoded once per {@link Form},
 * with placeholders, which each call fills in deterministically from the object's number and version.
 */
import { CompareResult } from "@quorate/api";
import { TxnRequest } from "@quorate/api/messages";
import { countedLoop, type LoadResult } from "./closed-loop.ts";
import { type Call, PATHS, rangeCall, txnCall } from "./requests.ts";
import type { MeasuredServer } from "./servers.ts";

/** A fixed-width placeholder in a key or value. */
export interface Blank {
  /** The marker text of this placeholder in a {@link Form}, as wide as the text that replaces it. */
  readonly mark: string;
  fill(bytes: Buffer, at: number, n: number, version: number): void;
}

/** A template: a key and a value that contain placeholder markers. */
export interface Form {
  readonly key: string;
  readonly value: string;
}

/** A kind of Kubernetes object. Object `n` uses the template `n % forms.length`. */
export interface Resource {
  /** The prefix of all its keys, ending in a slash. */
  readonly prefix: string;
  readonly forms: readonly Form[];
  readonly blanks: readonly Blank[];
}

/** The longest varint that a revision of these runs takes. */
const REVISION_BYTES_MAX = 5;
const IN_FLIGHT = -1;

/** A fixed number of objects of one resource in one store. */
export class Objects {
  readonly count: number;
  readonly #resource: Resource;
  /** The revision of each object's last change; 0 before its creation, {@link IN_FLIGHT} while it is written. */
  readonly #revisions: Float64Array;
  readonly #versions: Uint32Array;
  /** The pre-encoded transactions, by template and by the varint length of the revision. */
  readonly #transactions: (Template | undefined)[];
  readonly #keys: readonly Template[];
  #created = 0;

  constructor(resource: Resource, count: number) {
    this.count = count;
    this.#resource = resource;
    this.#revisions = new Float64Array(count);
    this.#versions = new Uint32Array(count);
    this.#transactions = new Array(resource.forms.length * REVISION_BYTES_MAX).fill(undefined);
    this.#keys = resource.forms.map(({ key }) => new Template(Buffer.from(key), resource.blanks));
  }

  /** Creates the missing objects numbered below `end`, in order, with 10 connections x 10 calls in flight. */
  create(server: MeasuredServer, end: number = this.count): Promise<LoadResult> {
    const { port, isTls } = server;
    const next = (): Call => this.#write(this.#created++);
    return countedLoop({ port, isTls, server, connections: 10, inFlight: 10, total: end - this.#created, next });
  }

  /**
   * Creates all objects faster, with `together` objects per transaction. The object count must be a multiple of
   * `together`.
   */
  async createInBatches({ port, isTls }: MeasuredServer, together: number): Promise<void> {
    const values = this.#resource.forms.map(({ value }) => new Template(Buffer.from(value), this.#resource.blanks));
    const next = (): Call => {
      const first = this.#created;
      this.#created += together;
      const success = Array.from({ length: together }, (_, i) => {
        const value = Buffer.from(values[(first + i) % values.length]!.filled(first + i, 0));
        return { requestPut: { key: Buffer.from(this.#keyOf(first + i)), value } };
      });
      const accepts = (buffer: Buffer, start: number): boolean => {
        this.#revisions.fill(revisionOfSuccess(buffer, start), first, first + together);
        return this.#revisions[first] !== 0;
      };
      return { path: PATHS.txn, message: TxnRequest.encode({ success }), accepts };
    };
    await countedLoop({ port, isTls, connections: 5, inFlight: 40, total: this.count / together, next });
  }

  /** Updates object `n`, or the next one that is not being written. The message is borrowed until the next call. */
  update(n: number): Call {
    for (let tried = 0; tried < this.count; tried++) {
      const free = (n + tried) % this.count;
      if (this.#revisions[free] === IN_FLIGHT) continue;
      this.#versions[free]!++;
      return this.#write(free);
    }
    throw new Error(`all ${this.count} objects are being written`);
  }

  /** Reads object `n`, and fails if it is not there. */
  read(n: number): Call {
    const valueBytes = this.#resource.forms[n % this.#keys.length]!.value.length;
    return { ...rangeCall(this.#keyOf(n)), accepts: (buffer, start) => buffer.readUInt32BE(start + 1) > valueBytes };
  }

  #keyOf(n: number): Buffer {
    return this.#keys[n % this.#keys.length]!.filled(n, 0);
  }

  #write(n: number): Call {
    const revision = this.#revisions[n]!;
    this.#revisions[n] = IN_FLIGHT;
    let length = 1;
    while (revision >= 128 ** length) length++;
    const message = this.#transactionOf(n % this.#keys.length, length).filled(n, this.#versions[n]!);
    // The comparison is the message's first field, shorter than 128 bytes, and the revision is its last.
    let at = 2 + message[1]! - length;
    for (let rest = revision; length-- > 0; rest >>>= 7) message[at++] = (rest & 0x7f) | (length > 0 ? 0x80 : 0);
    const accepts = (buffer: Buffer, start: number): boolean => {
      this.#revisions[n] = revisionOfSuccess(buffer, start);
      return this.#revisions[n] !== 0;
    };
    return { path: PATHS.txn, message, accepts };
  }

  #transactionOf(form: number, revisionBytes: number): Template {
    const at = form * REVISION_BYTES_MAX + revisionBytes - 1;
    const known = this.#transactions[at];
    if (known !== undefined) return known;
    const { key, value } = this.#resource.forms[form]!;
    const { message } = txnCall(Buffer.from(key), Buffer.from(value), CompareResult.EQUAL, 128 ** (revisionBytes - 1));
    if (message[1]! >= 128) throw new Error(`the key ${key} is too long`);
    this.#transactions[at] = new Template(Buffer.from(message), this.#resource.blanks);
    return this.#transactions[at];
  }
}

/** A reusable buffer whose placeholders are overwritten for each call. */
export class Template {
  readonly #bytes: Buffer;
  readonly #places: { readonly blank: Blank; readonly first: number; readonly others: readonly number[] }[] = [];

  constructor(bytes: Buffer, blanks: readonly Blank[]) {
    this.#bytes = bytes;
    for (const blank of blanks) {
      const found: number[] = [];
      for (let at = bytes.indexOf(blank.mark); at >= 0; at = bytes.indexOf(blank.mark, at + 1)) found.push(at);
      if (found.length > 0) this.#places.push({ blank, first: found[0]!, others: found.slice(1) });
    }
  }

  /** Returns the buffer filled in for object `n` at `version`. It is borrowed until the next call. */
  filled(n: number, version: number): Buffer {
    const bytes = this.#bytes;
    for (const { blank, first, others } of this.#places) {
      blank.fill(bytes, first, n, version);
      const width = blank.mark.length;
      for (const at of others) for (let i = 0; i < width; i++) bytes[at + i] = bytes[first + i]!;
    }
    return bytes;
  }
}

const TAG_REVISION = 0x18;
const TAG_SUCCEEDED = 0x10;

/** The revision in the header of a transaction's answer, which begins with gRPC's five bytes at `start`; 0 if the comparison failed. */
function revisionOfSuccess(buffer: Buffer, start: number): number {
  const headerEnd = start + 7 + buffer[start + 6]!;
  if (buffer[headerEnd] !== TAG_SUCCEEDED || buffer[headerEnd + 1] !== 1) return 0;
  // All fields of a header are varints.
  let at = start + 7;
  while (at < headerEnd && buffer[at++] !== TAG_REVISION) while (buffer[at++]! >= 0x80);
  let revision = 0;
  for (let weight = 1; ; weight *= 128) {
    const byte = buffer[at++]!;
    revision += (byte & 0x7f) * weight;
    if (!(byte >= 0x80)) return revision;
  }
}
