/**
 * A reference implementation to compare this package's codecs with: buf compiles proto/, and protobuf-es encodes and
 * decodes the messages by reflection.
 *
 * {@link referenceEncode} takes and {@link referenceDecode} returns plain objects, as in ../messages. The views and
 * objects of ../fast-codecs are converted to the same form for comparison.
 */

import { execFileSync } from "node:child_process";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import {
  create,
  createFileRegistry,
  type DescField,
  type DescMessage,
  type FileRegistry,
  fromBinary,
  ScalarType,
  toBinary,
} from "@bufbuild/protobuf";
import { type ReflectMessage, reflect } from "@bufbuild/protobuf/reflect";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { BOUND_MAX } from "@quorate/protobuf";
import {
  type Compare,
  CompareUnion,
  type DeleteRangeRequest,
  type DeleteRangeView,
  type KeyValueView,
  type PutRequest,
  type PutView,
  type RangeRequest,
  type RangeView,
  type RequestOp,
  type TxnRequest,
} from "../index.ts";
import { EXTENSION_MESSAGE_TYPES, type Field, MESSAGE_TYPES, type MessageType } from "../messages/index.ts";
import * as table from "../messages/message-type.ts";

const INT64_MAX = 2n ** 63n - 1n;
const MIN_INT64 = -(2n ** 63n);

/** The schemas in proto/. They are compiled when the tests start, so that they are never out of date. */
export const registry: FileRegistry = compile();

/**
 * The messages of proto/ that the product has no table for: it never handles them, or only with a hand-written codec.
 * Tests get tables that are derived from proto/.
 */
const WITHOUT_TABLE = [
  "etcdserverpb.DowngradeVersionTestRequest",
  "etcdserverpb.EmptyResponse",
  "etcdserverpb.InternalRaftRequest",
  "etcdserverpb.LeaseCheckpointResponse",
  "etcdserverpb.RequestHeader",
  "leasepb.Lease",
  "membershippb.Member",
  "membershippb.RaftAttributes",
];

/** The field tables of etcd's messages and of Quorate's extensions, by full name. */
export const ALL_MESSAGE_TYPES: ReadonlyMap<string, MessageType<object>> = new Map([
  ...WITHOUT_TABLE.map((name) => [name, derivedTable(name)] as const),
  ...MESSAGE_TYPES,
  ...EXTENSION_MESSAGE_TYPES,
]);

function derivedTable(name: string): MessageType<object> {
  const specOf = ({ message, name, number, scalar }: DescField) => {
    if (message !== undefined) return table.embedded(number, () => typeOf(message.typeName), name);
    if (scalar === ScalarType.STRING) return table.string(number, name);
    if (scalar === ScalarType.BOOL) return table.bool(number, name);
    if (scalar === ScalarType.INT64) return (name === "ID" ? table.id : table.int64)(number, name);
    return (name === "ID" ? table.uid : table.uint64)(number, name);
  };
  const fields = descriptorOf(name).fields.map((field) => [
    field.jsonName,
    { ...specOf(field), isRepeated: field.fieldKind === "list" },
  ]);
  return table.message<object>(name, Object.fromEntries(fields));
}

export function descriptorOf(name: string): DescMessage {
  const desc = registry.getMessage(name);
  if (desc === undefined) throw new Error(`proto/ has no message ${name}`);
  return desc;
}

/** Encodes the object with the reference implementation. */
export function referenceEncode(type: MessageType<object>, message: object): Uint8Array {
  const desc = descriptorOf(type.name);
  const made = reflect(desc, create(desc));
  fill(type, made, message as Readonly<Record<string, unknown>>);
  return toBinary(desc, made.message);
}

/** Decodes the bytes with the reference implementation, and propagates its errors. */
export function referenceDecode(type: MessageType<object>, bytes: Uint8Array): object {
  const desc = descriptorOf(type.name);
  return extract(type, reflect(desc, fromBinary(desc, bytes)));
}

/**
 * Returns the canonical form according to the reference implementation: decoded and re-encoded, without unknown fields.
 */
export function referenceCanonical(name: string, bytes: Uint8Array): Uint8Array {
  const desc = descriptorOf(name);
  return toBinary(desc, fromBinary(desc, bytes), { writeUnknownFields: false });
}

/**
 * True if a known field has the wrong wire type. This package skips such a field, as Go's decoder does, but the
 * reference implementation misreads it, so such input cannot be compared.
 */
export function hasForeignWireType(type: MessageType<object>, bytes: Uint8Array): boolean {
  const reader = new BinaryReader(bytes);
  while (reader.pos < reader.len) {
    const [number, wireType] = reader.tag();
    const field = type.fields.find((candidate) => candidate.number === number);
    if (field === undefined) {
      reader.skip(wireType, number);
      continue;
    }
    const own = field.tag & 7;
    const isPacked = field.isRepeated && wireType === 2;
    if (wireType !== own && !isPacked) return true;
    if (field.kind === "message") {
      if (hasForeignWireType(field.message!(), reader.bytes())) return true;
    } else {
      reader.skip(wireType, number);
    }
  }
  return false;
}

export function typeOf(name: string): MessageType<object> {
  const type = ALL_MESSAGE_TYPES.get(name);
  if (type === undefined) throw new Error(`there is no table of ${name}`);
  return type;
}

function compile(): FileRegistry {
  const buf = createRequire(import.meta.url).resolve("@bufbuild/buf/package.json");
  const proto = join(dirname(fileURLToPath(import.meta.url)), "../../../../proto");
  const image = execFileSync(process.execPath, [join(dirname(buf), "bin/buf"), "build", proto, "-o", "-"], {
    maxBuffer: 1 << 24,
  });
  return createFileRegistry(fromBinary(FileDescriptorSetSchema, image));
}

function fill(type: MessageType<object>, made: ReflectMessage, message: Readonly<Record<string, unknown>>): void {
  for (const field of type.fields) {
    const value = message[field.property];
    const desc = made.findNumber(field.number);
    if (desc === undefined) throw new Error(`proto/ has no field ${type.name}.${field.property}`);
    if (value === undefined) continue;
    if (desc.fieldKind === "map") {
      for (const entry of value as readonly { key: string; value: object | undefined }[]) {
        if (desc.message === undefined) throw new Error("maps of messages only");
        const inner = reflect(desc.message, create(desc.message));
        fill(typeOf(desc.message.typeName), inner, (entry.value ?? {}) as Readonly<Record<string, unknown>>);
        made.get(desc).set(entry.key, inner);
      }
    } else if (desc.fieldKind === "list") {
      const list = made.get(desc);
      for (const element of value as readonly unknown[]) list.add(toReference(field, element));
    } else {
      made.set(desc, toReference(field, value));
    }
  }
}

function toReference(field: Field, value: unknown): unknown {
  switch (field.kind) {
    case "message": {
      const type = field.message!();
      const inner = reflect(descriptorOf(type.name), create(descriptorOf(type.name)));
      fill(type, inner, value as Readonly<Record<string, unknown>>);
      return inner;
    }
    case "bound":
      if ((value as number) >= BOUND_MAX) return INT64_MAX;
      if ((value as number) <= -BOUND_MAX) return MIN_INT64;
      return BigInt(value as number);
    case "int64":
    case "uint64":
      return BigInt(value as number);
    default:
      return value;
  }
}

function extract(type: MessageType<object>, read: ReflectMessage): object {
  const out: Record<string, unknown> = {};
  for (const field of type.fields) {
    const desc = read.findNumber(field.number);
    if (desc === undefined) throw new Error(`proto/ has no field ${type.name}.${field.property}`);
    if (desc.fieldKind === "map") {
      const entries: object[] = [];
      for (const [key, value] of read.get(desc)) {
        const inner = value as ReflectMessage;
        entries.push({ key, value: extract(typeOf(inner.desc.typeName), inner) });
      }
      out[field.property] = entries;
    } else if (desc.fieldKind === "list") {
      out[field.property] = [...read.get(desc)].map((element) => fromReference(field, element));
    } else if (field.oneof !== undefined || field.kind === "message") {
      out[field.property] = read.isSet(desc) ? fromReference(field, read.get(desc)) : undefined;
    } else {
      out[field.property] = fromReference(field, read.get(desc));
    }
  }
  return out;
}

function fromReference(field: Field, value: unknown): unknown {
  switch (field.kind) {
    case "message":
      return extract(field.message!(), value as ReflectMessage);
    case "bound": {
      const number = Number(value as bigint);
      return Math.max(-BOUND_MAX, Math.min(BOUND_MAX, number));
    }
    case "int64":
    case "uint64":
      return Number(value as bigint);
    case "bytes":
      return Buffer.from(value as Uint8Array);
    default:
      return value;
  }
}

export { ScalarType };

/**
 * Copies a range of the buffer that a decoded request (a view, from ../fast-codecs) refers to. The functions below use
 * it to convert views to the plain objects of ../messages, so that tests can compare them.
 */
function slice(view: { buffer: Uint8Array }, start: number, end: number): Buffer {
  return Buffer.from(view.buffer.subarray(start, end));
}

export function plainPutView(view: PutView): object {
  return {
    key: slice(view, view.keyStart, view.keyEnd),
    value: slice(view, view.valueStart, view.valueEnd),
    lease: view.lease,
    prevKv: view.prevKv,
    ignoreValue: view.ignoreValue,
    ignoreLease: view.ignoreLease,
  };
}

export function plainRangeView(view: RangeView): object {
  return {
    key: slice(view, view.keyStart, view.keyEnd),
    rangeEnd: slice(view, view.rangeEndStart, view.rangeEndEnd),
    ...rangeOptions(view),
  };
}

export function plainDeleteRangeView(view: DeleteRangeView): object {
  return {
    key: slice(view, view.keyStart, view.keyEnd),
    rangeEnd: slice(view, view.rangeEndStart, view.rangeEndEnd),
    prevKv: view.prevKv,
  };
}

export function plainKeyValueView(view: KeyValueView): object {
  return {
    key: slice(view, view.keyStart, view.keyEnd),
    createRevision: view.createRevision,
    modRevision: view.modRevision,
    version: view.version,
    value: slice(view, view.valueStart, view.valueEnd),
    lease: view.lease,
  };
}

export function plainTxn(txn: TxnRequest): object {
  return {
    compare: txn.compare.map(plainCompare),
    success: txn.success.map(plainOp),
    failure: txn.failure.map(plainOp),
  };
}

function plainCompare(compare: Compare): object {
  const given = <T>(union: CompareUnion, value: T): T | undefined => (compare.union === union ? value : undefined);
  return {
    result: compare.result,
    target: compare.target,
    key: Buffer.from(compare.key),
    version: given(CompareUnion.Version, compare.version),
    createRevision: given(CompareUnion.CreateRevision, compare.createRevision),
    modRevision: given(CompareUnion.ModRevision, compare.modRevision),
    value: given(CompareUnion.Value, Buffer.from(compare.value)),
    lease: given(CompareUnion.Lease, compare.lease),
    rangeEnd: Buffer.from(compare.rangeEnd),
  };
}

function plainOp(op: RequestOp): object {
  return {
    requestRange: op.kind === "range" ? plainRange(op.request) : undefined,
    requestPut: op.kind === "put" ? plainPut(op.request) : undefined,
    requestDeleteRange: op.kind === "deleteRange" ? plainDeleteRange(op.request) : undefined,
    requestTxn: op.kind === "txn" ? plainTxn(op.request) : undefined,
  };
}

function plainRange(range: RangeRequest): object {
  return { key: Buffer.from(range.key), rangeEnd: Buffer.from(range.rangeEnd), ...rangeOptions(range) };
}

function plainPut(put: PutRequest): object {
  return { ...put, key: Buffer.from(put.key), value: Buffer.from(put.value) };
}

function plainDeleteRange(request: DeleteRangeRequest): object {
  return { ...request, key: Buffer.from(request.key), rangeEnd: Buffer.from(request.rangeEnd) };
}

function rangeOptions(range: RangeView | RangeRequest): object {
  return {
    limit: range.limit,
    revision: range.revision,
    sortOrder: range.sortOrder,
    sortTarget: range.sortTarget,
    serializable: range.serializable,
    keysOnly: range.keysOnly,
    countOnly: range.countOnly,
    minModRevision: range.minModRevision,
    maxModRevision: range.maxModRevision,
    minCreateRevision: range.minCreateRevision,
    maxCreateRevision: range.maxCreateRevision,
  };
}

/**
 * Runs `decode` and returns its value. If the decoder rejects the bytes, returns the error's `kind` instead. Rethrows
 * any other error.
 */
export function attempt<T>(decode: () => T): { value: T } | { refused: string } {
  try {
    return { value: decode() };
  } catch (error) {
    const kind = (error as { kind?: unknown }).kind;
    if (kind === "MalformedMessage" || kind === "InexactInteger") return { refused: kind };
    throw error;
  }
}
