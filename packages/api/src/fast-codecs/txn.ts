/**
 * Decodes and encodes TxnRequest. Unlike other KV requests, a txn is an arbitrary tree, so it is decoded into new
 * objects instead of one reusable object. Keys and values share memory with the caller's buffer, and are valid while it
 * is unchanged. Integers that are only compared are clamped to ±(2^53 - 1) by {@link Reader.bound}.
 *
 *     TxnRequest  compare=1, success=2, failure=3 (all repeated)
 *     Compare     result=1, target=2, key=3, (version=4 | create_revision=5 | mod_revision=6 | value=7 | lease=8), range_end=64
 *     RequestOp   request_range=1 | request_put=2 | request_delete_range=3 | request_txn=4
 *
 * As in every protobuf decoder, the last field of a oneof wins, and a message that occurs twice is merged.
 */

import { NO_BYTES } from "@quorate/platform";
import { Reader, Writer } from "@quorate/protobuf";

/** A decoded txn, and whether its bytes may be copied into the Raft log unchanged (see PutView.isCanonical). */
export interface DecodedTxn {
  readonly txn: TxnRequest;
  readonly isCanonical: boolean;
}

export class TxnRequest {
  readonly compare: Compare[] = [];
  readonly success: RequestOp[] = [];
  readonly failure: RequestOp[] = [];
}

/** Which field of Compare's oneof is set, by field number. */
export const CompareUnion = {
  None: 0,
  Version: 4,
  CreateRevision: 5,
  ModRevision: 6,
  Value: 7,
  Lease: 8,
} as const;
export type CompareUnion = (typeof CompareUnion)[keyof typeof CompareUnion];

/**
 * One condition on a key or range. Unset fields of the oneof are zero, so evaluation needs only `target`: if the
 * target's field is unset, the comparison is against 0 or empty bytes, as in etcd.
 */
export class Compare {
  /** A CompareResult value. Unknown enum numbers are kept unchanged. */
  result = 0;
  /** A CompareTarget value. Unknown enum numbers are kept unchanged. */
  target = 0;
  key: Uint8Array = NO_BYTES;
  rangeEnd: Uint8Array = NO_BYTES;
  union: CompareUnion = CompareUnion.None;
  version = 0;
  createRevision = 0;
  modRevision = 0;
  value: Uint8Array = NO_BYTES;
  lease = 0n;
}

/** One operation of a txn branch. Kind "none" is an operation without a request, which validation rejects. */
export type RequestOp =
  | { readonly kind: "range"; readonly request: RangeRequest }
  | { readonly kind: "put"; readonly request: PutRequest }
  | { readonly kind: "deleteRange"; readonly request: DeleteRangeRequest }
  | { readonly kind: "txn"; readonly request: TxnRequest }
  | { readonly kind: "none"; readonly request: null };

/**
 * One object shared by all txn operations that have no request, so that decoding a million empty operations allocates
 * only the list.
 */
const NO_REQUEST: RequestOp = { kind: "none", request: null };

/** A range request inside a txn. Like RangeView, but with byte arrays instead of offsets. */
export class RangeRequest {
  key: Uint8Array = NO_BYTES;
  rangeEnd: Uint8Array = NO_BYTES;
  limit = 0;
  revision = 0;
  sortOrder = 0;
  sortTarget = 0;
  serializable = false;
  keysOnly = false;
  countOnly = false;
  minModRevision = 0;
  maxModRevision = 0;
  minCreateRevision = 0;
  maxCreateRevision = 0;
}

/** A put request inside a txn. Like PutView, but with byte arrays instead of offsets. */
export class PutRequest {
  key: Uint8Array = NO_BYTES;
  value: Uint8Array = NO_BYTES;
  lease = 0n;
  prevKv = false;
  ignoreValue = false;
  ignoreLease = false;
}

/** A delete request inside a txn. Like DeleteRangeView, but with byte arrays instead of offsets. */
export class DeleteRangeRequest {
  key: Uint8Array = NO_BYTES;
  rangeEnd: Uint8Array = NO_BYTES;
  prevKv = false;
}

/** A nested txn whose decoding is deferred, because the nesting may be too deep for recursion. */
interface NestedTxn {
  readonly request: TxnRequest;
  readonly start: number;
  readonly end: number;
  readonly depth: number;
}

/**
 * The initial nesting `depth` to pass to {@link decodeTxnRequest} for a txn that will be proposed to Raft. It is 2
 * because Go's decoder counts the enclosing Raft request as a level too. The count must match Go's: an etcd member
 * crashes on every start if its log has an entry that is nested too deeply.
 */
export const DEPTH_IN_ENTRY = 2;

/**
 * Decodes the TxnRequest in `buffer[start, end)`. The result shares memory with the buffer. `depth` is the nesting
 * level of the txn itself. Throws MalformedMessage for invalid bytes or nesting beyond DEPTH_MAX. Throws TooManyValues
 * for more than `partsMax` compares and operations, including those of nested txns.
 */
export function decodeTxnRequest(
  buffer: Uint8Array,
  start: number,
  end: number,
  depth = 1,
  partsMax: number = Number.MAX_SAFE_INTEGER,
): DecodedTxn {
  const reader = new Reader();
  reader.reset(buffer, start, end);
  reader.valuesMax = partsMax;
  reader.moveTo(start, end, depth);
  const txn = new TxnRequest();
  const nested: NestedTxn[] = [];
  readTxn(reader, txn, nested);
  // Decode the nested txns; decoding one may append more to this list. If the same protobuf field occurs twice, its txn
  // is in the list twice. Decoding both in order combines them, as protobuf requires.
  for (const each of nested) {
    reader.moveTo(each.start, each.end, each.depth);
    readTxn(reader, each.request, nested);
  }
  return { txn, isCanonical: reader.isCanonical };
}

/** Returns the canonical encoding in a new buffer. It is proposed in place of a non-canonical request. */
export function encodeTxnRequest(txn: TxnRequest): Uint8Array {
  const writer = new Writer();
  writeTxn(writer, txn);
  return writer.copy();
}

function readTxn(reader: Reader, txn: TxnRequest, nested: NestedTxn[]): void {
  let lastTag = 0;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    // All fields of TxnRequest are repeated, so the same tag may recur. Only a lower tag makes the encoding
    // non-canonical.
    if (tag < lastTag) reader.isCanonical = false;
    lastTag = tag;
    if (tag === 0x0a) {
      reader.countValue();
      const compare = new Compare();
      const outerEnd = reader.enter();
      readCompare(reader, compare);
      reader.leave(outerEnd);
      txn.compare.push(compare);
    } else if (tag === 0x12) {
      txn.success.push(readRequestOp(reader, nested));
    } else if (tag === 0x1a) {
      txn.failure.push(readRequestOp(reader, nested));
    } else {
      reader.skip(tag);
    }
  }
}

function readCompare(reader: Reader, compare: Compare): void {
  let lastTag = 0;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag <= lastTag) reader.isCanonical = false;
    lastTag = tag;
    switch (tag) {
      case 0x08:
        compare.result = nonZero(reader, reader.int32());
        break;
      case 0x10:
        compare.target = nonZero(reader, reader.int32());
        break;
      case 0x1a:
        compare.key = nonEmpty(reader, reader.bytes());
        break;
      case 0x20:
        chooseUnion(reader, compare, CompareUnion.Version);
        compare.version = reader.bound();
        break;
      case 0x28:
        chooseUnion(reader, compare, CompareUnion.CreateRevision);
        compare.createRevision = reader.bound();
        break;
      case 0x30:
        chooseUnion(reader, compare, CompareUnion.ModRevision);
        compare.modRevision = reader.bound();
        break;
      case 0x3a:
        chooseUnion(reader, compare, CompareUnion.Value);
        compare.value = reader.bytes();
        break;
      case 0x40:
        chooseUnion(reader, compare, CompareUnion.Lease);
        compare.lease = reader.int64Big();
        break;
      case 0x202:
        compare.rangeEnd = nonEmpty(reader, reader.bytes());
        break;
      default:
        reader.skip(tag);
    }
  }
}

/** Selects `union` as the set field of the oneof, and zeroes any field that was set earlier. */
function chooseUnion(reader: Reader, compare: Compare, union: CompareUnion): void {
  if (compare.union !== CompareUnion.None) reader.isCanonical = false;
  compare.union = union;
  compare.version = compare.createRevision = compare.modRevision = 0;
  compare.value = NO_BYTES;
  compare.lease = 0n;
}

function readRequestOp(reader: Reader, nested: NestedTxn[]): RequestOp {
  let op: RequestOp = NO_REQUEST;
  reader.countValue();
  const outerEnd = reader.enter();
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (op.kind !== "none") {
      reader.isCanonical = false;
      reader.countValue();
    }
    switch (tag) {
      case 0x0a: {
        const request: RangeRequest = op.kind === "range" ? op.request : new RangeRequest();
        const end = reader.enter();
        readRange(reader, request);
        reader.leave(end);
        op = { kind: "range", request };
        break;
      }
      case 0x12: {
        const request: PutRequest = op.kind === "put" ? op.request : new PutRequest();
        const end = reader.enter();
        readPut(reader, request);
        reader.leave(end);
        op = { kind: "put", request };
        break;
      }
      case 0x1a: {
        const request: DeleteRangeRequest = op.kind === "deleteRange" ? op.request : new DeleteRangeRequest();
        const end = reader.enter();
        readDeleteRange(reader, request);
        reader.leave(end);
        op = { kind: "deleteRange", request };
        break;
      }
      case 0x22: {
        const request: TxnRequest = op.kind === "txn" ? op.request : new TxnRequest();
        const end = reader.enter();
        nested.push({ request, start: reader.position, end: reader.end, depth: reader.depth });
        reader.position = reader.end;
        reader.leave(end);
        op = { kind: "txn", request };
        break;
      }
      default:
        reader.skip(tag);
    }
  }
  reader.leave(outerEnd);
  return op;
}

function readRange(reader: Reader, range: RangeRequest): void {
  let lastTag = 0;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag <= lastTag) reader.isCanonical = false;
    lastTag = tag;
    switch (tag) {
      case 0x0a:
        range.key = nonEmpty(reader, reader.bytes());
        break;
      case 0x12:
        range.rangeEnd = nonEmpty(reader, reader.bytes());
        break;
      case 0x18:
        range.limit = nonZero(reader, reader.bound());
        break;
      case 0x20:
        range.revision = nonZero(reader, reader.bound());
        break;
      case 0x28:
        range.sortOrder = nonZero(reader, reader.int32());
        break;
      case 0x30:
        range.sortTarget = nonZero(reader, reader.int32());
        break;
      case 0x38:
        range.serializable = isTrue(reader, reader.bool());
        break;
      case 0x40:
        range.keysOnly = isTrue(reader, reader.bool());
        break;
      case 0x48:
        range.countOnly = isTrue(reader, reader.bool());
        break;
      case 0x50:
        range.minModRevision = nonZero(reader, reader.bound());
        break;
      case 0x58:
        range.maxModRevision = nonZero(reader, reader.bound());
        break;
      case 0x60:
        range.minCreateRevision = nonZero(reader, reader.bound());
        break;
      case 0x68:
        range.maxCreateRevision = nonZero(reader, reader.bound());
        break;
      default:
        reader.skip(tag);
    }
  }
}

function readPut(reader: Reader, put: PutRequest): void {
  let lastTag = 0;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag <= lastTag) reader.isCanonical = false;
    lastTag = tag;
    switch (tag) {
      case 0x0a:
        put.key = nonEmpty(reader, reader.bytes());
        break;
      case 0x12:
        put.value = nonEmpty(reader, reader.bytes());
        break;
      case 0x18:
        put.lease = reader.int64Big();
        if (put.lease === 0n) reader.isCanonical = false;
        break;
      case 0x20:
        put.prevKv = isTrue(reader, reader.bool());
        break;
      case 0x28:
        put.ignoreValue = isTrue(reader, reader.bool());
        break;
      case 0x30:
        put.ignoreLease = isTrue(reader, reader.bool());
        break;
      default:
        reader.skip(tag);
    }
  }
}

function readDeleteRange(reader: Reader, request: DeleteRangeRequest): void {
  let lastTag = 0;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag <= lastTag) reader.isCanonical = false;
    lastTag = tag;
    switch (tag) {
      case 0x0a:
        request.key = nonEmpty(reader, reader.bytes());
        break;
      case 0x12:
        request.rangeEnd = nonEmpty(reader, reader.bytes());
        break;
      case 0x18:
        request.prevKv = isTrue(reader, reader.bool());
        break;
      default:
        reader.skip(tag);
    }
  }
}

// An explicit zero or empty value is legal, but a canonical encoder leaves it out.

function nonZero(reader: Reader, value: number): number {
  if (value === 0) reader.isCanonical = false;
  return value;
}

function nonEmpty(reader: Reader, value: Uint8Array): Uint8Array {
  if (value.length === 0) reader.isCanonical = false;
  return value;
}

function isTrue(reader: Reader, value: boolean): boolean {
  if (!value) reader.isCanonical = false;
  return value;
}

/** The position in an enclosing txn at which encoding resumes after a nested txn. */
interface OuterTxn {
  readonly txn: TxnRequest;
  readonly at: number;
  /**
   * The positions that `writer.begin` returned for the operation that holds the nested txn, and for the nested txn
   * itself.
   */
  readonly operation: number;
  readonly request: number;
}

function writeTxn(writer: Writer, root: TxnRequest): void {
  const outer: OuterTxn[] = [];
  let txn = root;
  let at = 0;
  writeCompares(writer, txn);
  for (;;) {
    const isSuccess = at < txn.success.length;
    const op = isSuccess ? txn.success[at] : txn.failure[at - txn.success.length];
    if (op === undefined) {
      const place = outer.pop();
      if (place === undefined) return;
      writer.finish(place.request);
      writer.finish(place.operation);
      ({ txn, at } = place);
      continue;
    }
    at++;
    const operation = writer.begin(isSuccess ? 0x12 : 0x1a);
    if (op.kind === "txn") {
      outer.push({ txn, at, operation, request: writer.begin(0x22) });
      txn = op.request;
      at = 0;
      writeCompares(writer, txn);
    } else {
      writeRequest(writer, op);
      writer.finish(operation);
    }
  }
}

function writeCompares(writer: Writer, txn: TxnRequest): void {
  for (const compare of txn.compare) {
    const start = writer.begin(0x0a);
    writeCompare(writer, compare);
    writer.finish(start);
  }
}

function writeCompare(writer: Writer, compare: Compare): void {
  writeNumber(writer, 0x08, compare.result);
  writeNumber(writer, 0x10, compare.target);
  writeBytes(writer, 0x1a, compare.key);
  // A oneof field is written even if it is zero, because decoders distinguish zero from unset.
  switch (compare.union) {
    case CompareUnion.None:
      break;
    case CompareUnion.Version:
      writer.byte(0x20);
      writer.bound(compare.version);
      break;
    case CompareUnion.CreateRevision:
      writer.byte(0x28);
      writer.bound(compare.createRevision);
      break;
    case CompareUnion.ModRevision:
      writer.byte(0x30);
      writer.bound(compare.modRevision);
      break;
    case CompareUnion.Value:
      writer.bytesField(0x3a, compare.value, 0, compare.value.length);
      break;
    case CompareUnion.Lease:
      writer.byte(0x40);
      writer.varintBig(compare.lease);
      break;
    default:
      compare.union satisfies never;
  }
  writeBytes(writer, 0x202, compare.rangeEnd);
}

function writeRequest(writer: Writer, op: Exclude<RequestOp, { kind: "txn" }>): void {
  if (op.kind === "range") {
    const start = writer.begin(0x0a);
    writeRange(writer, op.request);
    writer.finish(start);
  } else if (op.kind === "put") {
    const start = writer.begin(0x12);
    writePut(writer, op.request);
    writer.finish(start);
  } else if (op.kind === "deleteRange") {
    const start = writer.begin(0x1a);
    writeDeleteRange(writer, op.request);
    writer.finish(start);
  } else {
    op.kind satisfies "none";
  }
}

function writeRange(writer: Writer, range: RangeRequest): void {
  writeBytes(writer, 0x0a, range.key);
  writeBytes(writer, 0x12, range.rangeEnd);
  writeNumber(writer, 0x18, range.limit);
  writeNumber(writer, 0x20, range.revision);
  writeNumber(writer, 0x28, range.sortOrder);
  writeNumber(writer, 0x30, range.sortTarget);
  writeFlag(writer, 0x38, range.serializable);
  writeFlag(writer, 0x40, range.keysOnly);
  writeFlag(writer, 0x48, range.countOnly);
  writeNumber(writer, 0x50, range.minModRevision);
  writeNumber(writer, 0x58, range.maxModRevision);
  writeNumber(writer, 0x60, range.minCreateRevision);
  writeNumber(writer, 0x68, range.maxCreateRevision);
}

function writePut(writer: Writer, put: PutRequest): void {
  writeBytes(writer, 0x0a, put.key);
  writeBytes(writer, 0x12, put.value);
  if (put.lease !== 0n) {
    writer.byte(0x18);
    writer.varintBig(put.lease);
  }
  writeFlag(writer, 0x20, put.prevKv);
  writeFlag(writer, 0x28, put.ignoreValue);
  writeFlag(writer, 0x30, put.ignoreLease);
}

function writeDeleteRange(writer: Writer, request: DeleteRangeRequest): void {
  writeBytes(writer, 0x0a, request.key);
  writeBytes(writer, 0x12, request.rangeEnd);
  writeFlag(writer, 0x18, request.prevKv);
}

function writeBytes(writer: Writer, tag: number, value: Uint8Array): void {
  if (value.length > 0) writer.bytesField(tag, value, 0, value.length);
}

function writeNumber(writer: Writer, tag: number, value: number): void {
  if (value === 0) return;
  writer.byte(tag);
  writer.bound(value);
}

function writeFlag(writer: Writer, tag: number, value: boolean): void {
  if (!value) return;
  writer.byte(tag);
  writer.byte(1);
}
