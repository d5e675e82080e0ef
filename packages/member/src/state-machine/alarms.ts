/**
 * The cluster's active alarms, a replicated set of (member, type). They are stored in the table `alarm` in etcd's
 * format: the key is the encoded AlarmMember {memberID=1, alarm=2}. Raising an alarm again changes only its origin.
 *
 * A NOSPACE alarm raised by a member is cleared automatically, but one raised by an operator is not. So each request
 * states its origin in a field that etcd's AlarmRequest lacks, and the row's value persists the origin across restarts
 * and snapshots. etcd and earlier releases skip that field, ignore the value, and write neither. The origin of their
 * alarms is unknown until the affected member infers it (proposals/space-quota.ts).
 *
 * While any member has a NOSPACE alarm, puts and lease grants are rejected. A CORRUPT alarm rejects every write.
 */

import { AlarmAction, AlarmType } from "@quorate/api";
import { AlarmMember as AlarmKey, AlarmRequest, type Init } from "@quorate/api/messages";
import { NO_BYTES } from "@quorate/platform";
import { Reader, Writer } from "@quorate/protobuf";

export interface AlarmMember {
  readonly memberId: bigint;
  /** A value of AlarmType. */
  readonly alarm: number;
}

/** Who raised a NOSPACE alarm. "unknown" means that etcd or an earlier release wrote its entry or row. */
export type AlarmOrigin = "member" | "operator" | "unknown";

export interface AlarmTable {
  put(key: Uint8Array, value: Uint8Array | null): void;
}

/** The protobuf tag of the extra AlarmRequest field that records who raised an alarm: field 1000, a varint. */
const ORIGIN = 1000 << 3;
const BY_MEMBER = 1;
const BY_OPERATOR = 2;

/** Encodes the request with which a member, as opposed to an operator, raises the NOSPACE alarm for `memberId`. */
export function noSpaceRequest(memberId: bigint): Uint8Array {
  return withOrigin({ action: AlarmAction.ACTIVATE, memberID: memberId, alarm: AlarmType.NOSPACE }, BY_MEMBER);
}

/**
 * Encodes a client's alarm request for the Raft log. A request that raises NOSPACE also records that an operator raised
 * the alarm.
 */
export function operatorRequest(request: Init<AlarmRequest>): Uint8Array {
  const raisesNoSpace = request.action === AlarmAction.ACTIVATE && request.alarm === AlarmType.NOSPACE;
  return raisesNoSpace ? withOrigin(request, BY_OPERATOR) : AlarmRequest.encode(request);
}

function withOrigin(request: Init<AlarmRequest>, origin: number): Uint8Array {
  const bytes = AlarmRequest.encode(request);
  const writer = new Writer(32);
  writer.raw(bytes, 0, bytes.length);
  writer.varint(ORIGIN);
  writer.varint(origin);
  return writer.copy();
}

/**
 * Returns who raised the alarm, a member or an operator, according to the well-formed AlarmRequest in `bytes[start,
 * end)`.
 */
export function originOfRequest(bytes: Uint8Array, start: number, end: number): AlarmOrigin {
  const reader = new Reader();
  reader.reset(bytes, start, end);
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === ORIGIN) return reader.int32() === BY_MEMBER ? "member" : "operator";
    reader.skip(tag);
  }
  return "unknown";
}

export class Alarms {
  readonly #table: AlarmTable;
  #raised: AlarmMember[] = [];
  /** Who raised each NOSPACE alarm (a member or an operator), keyed by the ID of the affected member. */
  readonly #origins = new Map<bigint, AlarmOrigin>();

  constructor(table: AlarmTable) {
    this.#table = table;
  }

  /** Replaces all alarms with those in the table. */
  load(scan: (visit: (key: Uint8Array, value: Uint8Array) => void) => void): void {
    this.#raised = [];
    this.#origins.clear();
    scan((key, value) => {
      const alarm = decode(key);
      const text = Buffer.from(value).toString();
      this.#raised.push(alarm);
      if (alarm.alarm !== AlarmType.NOSPACE) return;
      this.#origins.set(alarm.memberId, text === "member" || text === "operator" ? text : "unknown");
    });
  }

  /** Returns all alarms of a type. AlarmType.NONE matches every type. */
  list(type: number): AlarmMember[] {
    return this.#raised.filter((each) => type === AlarmType.NONE || each.alarm === type);
  }

  isRaised(type: number): boolean {
    for (let i = 0; i < this.#raised.length; i++) if (this.#raised[i]!.alarm === type) return true;
    return false;
  }

  /** Returns who raised the NOSPACE alarm of member `memberId`, or null if that member has no such alarm. */
  originOf(memberId: bigint): AlarmOrigin | null {
    return this.#origins.get(memberId) ?? null;
  }

  /**
   * Raises an alarm and returns it, even if the alarm was already active. `origin` records who raised it. The origin
   * "operator" is never overwritten, and "unknown" does not overwrite a known origin.
   */
  activate(alarm: AlarmMember, origin: AlarmOrigin = "unknown"): AlarmMember {
    if (!this.#raised.some((each) => same(each, alarm))) {
      this.#raised.push(alarm);
      this.#table.put(encode(alarm), NO_BYTES);
    }
    const before = this.originOf(alarm.memberId);
    const replaces = origin === "unknown" ? before === null : before !== "operator" && before !== origin;
    if (alarm.alarm === AlarmType.NOSPACE && replaces) {
      this.#origins.set(alarm.memberId, origin);
      if (origin !== "unknown") this.#table.put(encode(alarm), Buffer.from(origin));
    }
    return alarm;
  }

  /** Clears an alarm and returns it, or returns null if this exact alarm was not active. */
  deactivate(alarm: AlarmMember): AlarmMember | null {
    const at = this.#raised.findIndex((each) => same(each, alarm));
    if (at < 0) return null;
    this.#raised.splice(at, 1);
    if (alarm.alarm === AlarmType.NOSPACE) this.#origins.delete(alarm.memberId);
    this.#table.put(encode(alarm), null);
    return alarm;
  }
}

function same(a: AlarmMember, b: AlarmMember): boolean {
  return a.memberId === b.memberId && a.alarm === b.alarm;
}

/**
 * Encodes an alarm as a table key. A table key must not be empty. The result is never empty, because only zero fields
 * are omitted, and no alarm has the type NONE (0).
 */
function encode({ memberId, alarm }: AlarmMember): Uint8Array {
  return AlarmKey.encode({ memberID: memberId, alarm });
}

function decode(key: Uint8Array): AlarmMember {
  const { memberID, alarm } = AlarmKey.decode(key);
  return { memberId: memberID, alarm };
}
