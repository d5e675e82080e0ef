/**
 * Encodes the responses of the KV service from already encoded KeyValues (see key-value.ts).
 *
 * The services call these functions in field order, with a reused Writer. So a large RangeResponse can be written in
 * chunks: the header, then each kv, then the trailing fields.
 *
 *     PutResponse         header=1, prev_kv=2
 *     DeleteRangeResponse header=1, deleted=2, prev_kvs=3 (repeated)
 *     RangeResponse       header=1, kvs=2 (repeated), more=3, count=4
 *     TxnResponse         header=1, succeeded=2, responses=3 (repeated ResponseOp)
 *     ResponseOp          response_range=1 | response_put=2 | response_delete_range=3 | response_txn=4
 *
 * {@link HeaderEncoder.write} writes the header of a top-level response, and {@link writeInnerHeader} that of a
 * response inside a TxnResponse. The other functions write the fields after the header, which are the same in both
 * cases.
 *
 * LeaseKeepAlive is also here, because every client with a lease sends it periodically.
 */

import { assert } from "@quorate/platform";
import { Reader, varintSize, varintSizeBig, type Writer, writeVarint, writeVarintBig } from "@quorate/protobuf";

const PUT_PREV_KV = 0x12;
const RANGE_KVS = 0x12;
const TXN_RESPONSES = 0x1a;

/** The tags of ResponseOp's oneof. */
export const ResponseOpTag = { Range: 0x0a, Put: 0x12, DeleteRange: 0x1a, Txn: 0x22 } as const;
export type ResponseOpTag = (typeof ResponseOpTag)[keyof typeof ResponseOpTag];

/** Writes a complete PutResponse without prev_kv. Hot path: see "encode PutResponse" in bench/codec.ts. */
export function writePutResponse(writer: Writer, header: HeaderEncoder, revision: number, raftTerm: number): void {
  header.write(writer, revision, raftTerm);
}

/** Writes `prev_kv` after the header, for a put that requested it on an existing key. The bytes are copied. */
export function writePutPrevKv(writer: Writer, buffer: Uint8Array, start: number, end: number): void {
  writer.bytesField(PUT_PREV_KV, buffer, start, end);
}

/** Writes `deleted` after the header. The deleted KeyValues, if requested, follow as prev_kvs. */
export function writeDeletedCount(writer: Writer, deleted: number): void {
  if (deleted === 0) return;
  writer.byte(0x10);
  writer.varint(deleted);
}

/** Writes one element of `kvs`. The bytes are copied. */
export function writeRangeKv(writer: Writer, buffer: Uint8Array, start: number, end: number): void {
  writer.bytesField(RANGE_KVS, buffer, start, end);
}

/** Writes `more` and `count`, after the last kv. */
export function writeRangeTail(writer: Writer, more: boolean, count: number): void {
  writer.ensure(13);
  const buffer = writer.buffer;
  let at = writer.position;
  if (more) {
    buffer[at] = 0x18;
    buffer[at + 1] = 1;
    at += 2;
  }
  if (count !== 0) {
    buffer[at] = 0x20;
    at = writeVarint(buffer, at + 1, count);
  }
  writer.position = at;
}

/**
 * Begins one response inside a TxnResponse. Write its header with {@link writeInnerHeader}, then its fields, then pass
 * the returned offset to {@link finishResponseOp}.
 */
export function beginResponseOp(writer: Writer, tag: ResponseOpTag): number {
  writer.begin(TXN_RESPONSES);
  return writer.begin(tag);
}

export function finishResponseOp(writer: Writer, start: number): void {
  writer.finish(start);
  // Also finish the enclosing ResponseOp message. Its contents begin two bytes before the inner response, because the
  // inner response's tag and length take one byte each.
  writer.finish(start - 2);
}

/** Writes `succeeded`, between a TxnResponse's header and its responses. False is omitted. */
export function writeSucceeded(writer: Writer, succeeded: boolean): void {
  if (!succeeded) return;
  writer.byte(0x10);
  writer.byte(1);
}

/** The header is field 1 of every response that has one. */
const HEADER_TAG = 0x0a;

/**
 * The maximum size of a response header: two IDs of at most 10 bytes, revision and term of at most 8 bytes each, and
 * four tags. So the header's length prefix always fits in one byte.
 */
const HEADER_SIZE_MAX = 42;

/**
 * Writes response headers: cluster_id=1, member_id=2, revision=3, raft_term=4. A member's cluster ID and member ID
 * never change, so they are encoded once. Those bytes are copied in front of the revision and term of each header:
 *
 *     0a length │ 08 cluster_id 10 member_id │ 18 revision 20 raft_term       (zero values left out)
 *                 └ prefix, prepared ────────┘
 */
export class HeaderEncoder {
  readonly #prefix: Uint8Array;

  constructor(ids: { clusterId: bigint; memberId: bigint }) {
    const { clusterId, memberId } = ids;
    const prefix = new Uint8Array(
      (clusterId === 0n ? 0 : 1 + varintSizeBig(clusterId)) + (memberId === 0n ? 0 : 1 + varintSizeBig(memberId)),
    );
    let at = 0;
    if (clusterId !== 0n) {
      prefix[at++] = 0x08;
      at = writeVarintBig(prefix, at, clusterId);
    }
    if (memberId !== 0n) {
      prefix[at++] = 0x10;
      writeVarintBig(prefix, at, memberId);
    }
    this.#prefix = prefix;
  }

  /** How many bytes {@link write} will add: tag, length and header. */
  sizeBytes(revision: number, raftTerm: number): number {
    return 2 + this.#prefix.length + numberFieldSize(revision) + numberFieldSize(raftTerm);
  }

  /** Writes the complete field `header = 1`. Hot path: see "encode PutResponse" in bench/codec.ts. */
  write(writer: Writer, revision: number, raftTerm: number): void {
    const prefix = this.#prefix;
    writer.ensure(2 + HEADER_SIZE_MAX);
    const buffer = writer.buffer;
    const start = writer.position;
    buffer[start] = HEADER_TAG;
    let at = start + 2;
    for (let index = 0; index < prefix.length; index++) buffer[at++] = prefix[index]!;
    if (revision !== 0) {
      buffer[at++] = 0x18;
      at = writeVarint(buffer, at, revision);
    }
    if (raftTerm !== 0) {
      buffer[at++] = 0x20;
      at = writeVarint(buffer, at, raftTerm);
    }
    assert(at - start - 2 <= HEADER_SIZE_MAX, "a header's length fits one byte");
    buffer[start + 1] = at - start - 2;
    writer.position = at;
  }
}

/**
 * Writes the header of a response inside a TxnResponse, which has only the revision. Revision 0 writes the empty header
 * of a nested txn.
 */
export function writeInnerHeader(writer: Writer, revision: number): void {
  writer.ensure(2 + HEADER_SIZE_MAX);
  const buffer = writer.buffer;
  const start = writer.position;
  buffer[start] = HEADER_TAG;
  let at = start + 2;
  if (revision !== 0) {
    buffer[at++] = 0x18;
    at = writeVarint(buffer, at, revision);
  }
  buffer[start + 1] = at - start - 2;
  writer.position = at;
}

function numberFieldSize(value: number): number {
  return value === 0 ? 0 : 1 + varintSize(value);
}

/** A decoded LeaseKeepAliveRequest, whose only field is ID=1. The object is reused for each request. */
export class LeaseKeepAliveView {
  id = 0n;
  readonly #reader = new Reader();

  /** Decodes `buffer[start, end)` and does not retain the buffer. Throws MalformedMessage. */
  decode(buffer: Uint8Array, start: number, end: number): void {
    const reader = this.#reader;
    reader.reset(buffer, start, end);
    this.id = 0n;
    while (reader.position < reader.end) {
      const tag = reader.tag();
      if (tag === 0x08) this.id = reader.int64Big();
      else reader.skip(tag);
    }
  }
}

/**
 * Writes a complete LeaseKeepAliveResponse: header=1, ID=2, TTL=3. A `ttlSeconds` of 0 means that the lease does not
 * exist.
 */
export function writeLeaseKeepAliveResponse(
  writer: Writer,
  header: HeaderEncoder,
  revision: number,
  raftTerm: number,
  id: bigint,
  ttlSeconds: number,
): void {
  header.write(writer, revision, raftTerm);
  if (id !== 0n) {
    writer.byte(0x10);
    writer.varintBig(id);
  }
  if (ttlSeconds !== 0) {
    writer.byte(0x18);
    writer.varint(ttlSeconds);
  }
}
