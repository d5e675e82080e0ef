/**
 * Encodes and decodes InternalRaftRequest, the data of every normal Raft entry: one operation, plus the request's ID
 * and user.
 *
 *     ID=1 (legacy) · one operation = its number in RaftOp · header=100 { ID=1, username=2, auth_revision=3, stamp=2000 }
 *
 * The `stamp` field is a Quorate extension, which etcd skips. It records when and from where a write was made:
 * the proposal's Unix time in ms (6 bytes, big-endian), then the client's address as text, if there is a client.
 *
 * Fields are written in ascending order, so operations numbered below 100 precede the header and the others follow it.
 * The operation's bytes are copied unchanged, so the caller must ensure that they are in canonical encoding. That is
 * true if the request's decoder set `isCanonical`, or if one of this package's encoders produced them.
 *
 * A request ID has 64 bits: the low 16 bits of the proposing member's ID, then a 48-bit counter. It is passed as two
 * numbers, `idHigh` (16 bits) and `idLow` (48 bits). This avoids allocating a bigint for every write.
 */

import { assert, copyBytes, NO_BYTES } from "@quorate/platform";
import {
  MalformedMessage,
  Reader,
  varintSize,
  varintSizeHalves,
  writeVarint,
  writeVarintHalves,
} from "@quorate/protobuf";
import { decodeV2Request, V2_TAG, v3FormOf } from "./v2-request.ts";

/** Field numbers of InternalRaftRequest's operations. */
export const RaftOp = {
  None: 0,
  Range: 3,
  Put: 4,
  DeleteRange: 5,
  Txn: 6,
  Compaction: 7,
  LeaseGrant: 8,
  LeaseRevoke: 9,
  Alarm: 10,
  LeaseCheckpoint: 11,
  AuthEnable: 1000,
  AuthDisable: 1011,
  Authenticate: 1012,
  AuthStatus: 1013,
  AuthUserAdd: 1100,
  AuthUserDelete: 1101,
  AuthUserGet: 1102,
  AuthUserChangePassword: 1103,
  AuthUserGrantRole: 1104,
  AuthUserRevokeRole: 1105,
  AuthUserList: 1106,
  AuthRoleList: 1107,
  AuthRoleAdd: 1200,
  AuthRoleDelete: 1201,
  AuthRoleGet: 1202,
  AuthRoleGrantPermission: 1203,
  AuthRoleRevokePermission: 1204,
  ClusterVersionSet: 1300,
  ClusterMemberAttrSet: 1301,
  DowngradeInfoSet: 1302,
  DowngradeVersionTest: 9900,
} as const;
export type RaftOp = (typeof RaftOp)[keyof typeof RaftOp];

/** Tags of the fields that are not operations. */
const LEGACY_ID = 0x08;
const HEADER_NUMBER = 100;
const HEADER = (HEADER_NUMBER << 3) | 2;
const HEADER_ID = 0x08;
const HEADER_USERNAME = 0x12;
const HEADER_AUTH_REVISION = 0x18;
const HEADER_STAMP = (2000 << 3) | 2;

const TIME_BYTES = 6;
/** The maximum length of a client address. Enough for an IPv6 address with a zone. */
export const ADDRESS_BYTES_MAX = 64;
/**
 * The maximum number of bytes that the `stamp` field (the write's time and client address) adds to a Raft entry. This
 * includes the field's tag and length, and one byte by which the request header's length prefix may grow.
 */
export const STAMP_BYTES_MAX: number = 4 + TIME_BYTES + ADDRESS_BYTES_MAX;

const TWO_16 = 0x1_0000;
const TWO_24 = 0x100_0000;
const TWO_32 = 0x1_0000_0000;

const OPERATIONS: ReadonlySet<number> = new Set(Object.values(RaftOp).filter((op) => op !== RaftOp.None));

/**
 * Returns the size of a Raft entry's data as etcd would compute it, for the max-request-bytes check. The time and
 * client address that Quorate adds to an entry are not counted. `usernameLength` is in UTF-8 bytes.
 */
export function raftRequestSize(
  idHigh: number,
  idLow: number,
  usernameLength: number,
  authRevision: number,
  op: RaftOp,
  operationLength: number,
): number {
  const header = headerSize(idHigh, idLow, usernameLength, authRevision);
  return (
    varintSize(HEADER) +
    varintSize(header) +
    header +
    varintSize(op << 3) +
    varintSize(operationLength) +
    operationLength
  );
}

/**
 * Encodes a Raft entry's data into a new buffer of exactly the required size, copying `operation[start, end)`.
 * `username` is UTF-8, and empty for an anonymous caller. If `timeMs` (an integer) is above 0, the entry also records
 * that time and the client's `address`, of at most {@link ADDRESS_BYTES_MAX} bytes. `memory` provides the buffer.
 *
 * Hot path: see "encode InternalRaftRequest" in bench/codec.ts.
 */
export function encodeRaftRequest(
  idHigh: number,
  idLow: number,
  username: Uint8Array,
  authRevision: number,
  op: RaftOp,
  operation: Uint8Array,
  start: number,
  end: number,
  timeMs = 0,
  address: Uint8Array = NO_BYTES,
  memory: { allocUnsafe(sizeBytes: number): Buffer } = Buffer,
): Uint8Array {
  assert(idHigh > 0 || idLow > 0, "a request has an id");
  const stampBytes = timeMs > 0 ? varintSize(HEADER_STAMP) + 1 + TIME_BYTES + address.length : 0;
  const header = headerSize(idHigh, idLow, username.length, authRevision) + stampBytes;
  const length = end - start;
  const out = memory.allocUnsafe(
    varintSize(HEADER) + varintSize(header) + header + varintSize(op << 3) + varintSize(length) + length,
  );
  let at = 0;
  if (op < HEADER_NUMBER) at = writeOperation(out, at, op, operation, start, end);
  at = writeVarint(out, at, HEADER);
  at = writeVarint(out, at, header);
  at = writeRequestId(out, at, idHigh, idLow);
  if (username.length > 0) {
    out[at++] = HEADER_USERNAME;
    at = writeVarint(out, at, username.length);
    at = copyBytes(username, 0, username.length, out, at);
  }
  if (authRevision !== 0) {
    out[at++] = HEADER_AUTH_REVISION;
    at = writeVarint(out, at, authRevision);
  }
  if (timeMs > 0) at = writeStamp(out, at, timeMs, address);
  if (op > HEADER_NUMBER) at = writeOperation(out, at, op, operation, start, end);
  assert(at === out.length, "an entry is as long as it was reckoned");
  return out;
}

/**
 * A decoded InternalRaftRequest that holds offsets into the Raft entry's buffer. The object is reused for each entry,
 * and is valid as long as the buffer is unchanged. An entry of etcd's v2 store appears as the operation that has its effect.
 */
export class RaftRequestView {
  /** The entry's buffer, except for an entry of the v2 store. */
  buffer: Uint8Array = NO_BYTES;
  /**
   * The entry's operation. RaftOp.None means that the entry has no operation that this release knows. A member must not
   * skip such an entry.
   */
  op: RaftOp = RaftOp.None;
  /** The operation's encoded bytes are at [start, end) in the entry's buffer. */
  start = 0;
  end = 0;
  /**
   * The request ID, split into `idHigh` and `idLow`. As in etcd, it is the legacy ID field, or header.ID if the legacy
   * field is 0. Both numbers are 0 if the entry has no ID.
   */
  idHigh = 0;
  idLow = 0;
  /** The UTF-8 bytes of header.username are at [usernameStart, usernameEnd) in the entry's buffer. */
  usernameStart = 0;
  usernameEnd = 0;
  authRevision = 0;
  /** The Unix time in ms at which the entry was proposed; 0 if the entry does not record it. */
  timeMs = 0;
  /** The address of the client that made the request is at [addressStart, addressEnd) in the entry's buffer. */
  addressStart = 0;
  addressEnd = 0;
  readonly #reader = new Reader();

  /**
   * Decodes `buffer[start, end)` without copying it. Throws MalformedMessage for invalid bytes, and for an entry that
   * has two operations.
   */
  decode(buffer: Uint8Array, start: number, end: number): void {
    const reader = this.#reader;
    reader.reset(buffer, start, end);
    this.buffer = buffer;
    this.op = RaftOp.None;
    this.start = this.end = this.usernameStart = this.usernameEnd = this.addressStart = this.addressEnd = start;
    this.idHigh = this.idLow = this.authRevision = this.timeMs = 0;
    let legacyHigh = 0;
    let legacyLow = 0;
    while (reader.position < reader.end) {
      const tag = reader.tag();
      if (tag === HEADER) {
        this.#header(reader);
      } else if (tag === LEGACY_ID) {
        legacyLow = reader.lowerHalf();
        legacyHigh = reader.upperHalf();
      } else if ((tag & 7) === 2 && isOperation(tag >>> 3)) {
        if (this.op !== RaftOp.None) throw new MalformedMessage("more than one operation in an entry", reader.position);
        const length = reader.length();
        this.op = (tag >>> 3) as RaftOp;
        this.start = reader.position;
        this.end = reader.position += length;
      } else if (tag === V2_TAG && this.#decodeV2(buffer.subarray(start, end))) {
        break;
      } else {
        reader.skip(tag);
      }
    }
    if (legacyHigh !== 0 || legacyLow !== 0) this.#setId(legacyHigh, legacyLow);
  }

  /** The user's name, decoded at each call; "" for an anonymous request. */
  username(): string {
    if (this.usernameStart === this.usernameEnd) return "";
    return Buffer.from(this.buffer.buffer, this.buffer.byteOffset, this.buffer.length).toString(
      "utf8",
      this.usernameStart,
      this.usernameEnd,
    );
  }

  /** Returns false if the entry is not a request of the v2 store. */
  #decodeV2(data: Uint8Array): boolean {
    const request = decodeV2Request(data);
    if (request === null) return false;
    const { op, bytes } = v3FormOf(request);
    this.op = RaftOp[op];
    this.buffer = bytes;
    this.start = this.usernameStart = this.usernameEnd = this.addressStart = this.addressEnd = 0;
    this.end = bytes.length;
    return true;
  }

  #header(reader: Reader): void {
    const outerEnd = reader.enter();
    while (reader.position < reader.end) {
      const tag = reader.tag();
      if (tag === HEADER_ID) {
        const low = reader.lowerHalf();
        this.#setId(reader.upperHalf(), low);
      } else if (tag === HEADER_USERNAME) {
        const length = reader.length();
        this.usernameStart = reader.position;
        this.usernameEnd = reader.position += length;
      } else if (tag === HEADER_AUTH_REVISION) {
        this.authRevision = reader.uint64();
      } else if (tag === HEADER_STAMP) {
        this.#stamp(reader);
      } else {
        reader.skip(tag);
      }
    }
    reader.leave(outerEnd);
  }

  /**
   * Reads the `stamp` field, which holds the proposal's time and the client's address. A value that is too short is
   * ignored rather than rejected, because members that do not know this field accept any bytes in it.
   */
  #stamp(reader: Reader): void {
    const length = reader.length();
    const start = reader.position;
    reader.position += length;
    if (length < TIME_BYTES) return;
    this.timeMs = uint24At(this.buffer, start) * TWO_24 + uint24At(this.buffer, start + 3);
    this.addressStart = start + TIME_BYTES;
    this.addressEnd = start + length;
  }

  #setId(high: number, low: number): void {
    this.idHigh = high >>> 16;
    this.idLow = (high & 0xffff) * TWO_32 + low;
  }
}

function isOperation(fieldNumber: number): boolean {
  return (fieldNumber >= RaftOp.Range && fieldNumber <= RaftOp.LeaseCheckpoint) || OPERATIONS.has(fieldNumber);
}

function headerSize(idHigh: number, idLow: number, usernameLength: number, authRevision: number): number {
  return (
    1 +
    varintSizeHalves(upperHalf(idHigh, idLow), idLow >>> 0) +
    (usernameLength === 0 ? 0 : 1 + varintSize(usernameLength) + usernameLength) +
    (authRevision === 0 ? 0 : 1 + varintSize(authRevision))
  );
}

function writeRequestId(out: Uint8Array, at: number, idHigh: number, idLow: number): number {
  out[at] = HEADER_ID;
  return writeVarintHalves(out, at + 1, upperHalf(idHigh, idLow), idLow >>> 0);
}

function writeStamp(out: Uint8Array, at: number, timeMs: number, address: Uint8Array): number {
  const lengthAt = writeVarint(out, at, HEADER_STAMP);
  out[lengthAt] = TIME_BYTES + address.length;
  const addressAt = writeUint24(out, writeUint24(out, lengthAt + 1, timeMs / TWO_24), timeMs);
  return copyBytes(address, 0, address.length, out, addressAt);
}

/** Writes the low 24 bits of the integer part of `value`, big-endian. */
function writeUint24(out: Uint8Array, at: number, value: number): number {
  out[at] = value >>> 16;
  out[at + 1] = value >>> 8;
  out[at + 2] = value;
  return at + 3;
}

function uint24At(buffer: Uint8Array, at: number): number {
  return (buffer[at]! << 16) | (buffer[at + 1]! << 8) | buffer[at + 2]!;
}

/** Returns bits 32 to 63 of the request ID. */
function upperHalf(idHigh: number, idLow: number): number {
  return idHigh * TWO_16 + Math.floor(idLow / TWO_32);
}

function writeOperation(
  out: Uint8Array,
  at: number,
  op: RaftOp,
  operation: Uint8Array,
  start: number,
  end: number,
): number {
  let position = writeVarint(out, at, op * 8 + 2);
  position = writeVarint(out, position, end - start);
  return copyBytes(operation, start, end, out, position);
}
