/**
 * The alarms raised in the cluster, a replicated set of (member, type). They are kept in the table `alarm` in etcd's form: the
 * key is the encoded AlarmMember {memberID=1, alarm=2}. Raising an alarm again changes nothing but its origin.
 *
 * A NOSPACE alarm that a member has raised ends by itself, and one that an operator has raised does not. So members mark their own
 * requests by a field that etcd's AlarmRequest does not have, and the row's value keeps the origin across restarts and snapshots. etcd
 * and earlier releases skip that field, ignore the value, and leave it empty themselves.
 *
 * While any member has a NOSPACE alarm, puts and grants of leases are refused; CORRUPT refuses every write.
 */
import { AlarmAction, AlarmType } from "@quorate/api";
import { AlarmRequest } from "@quorate/api/messages";
import { Reader, Writer } from "@quorate/protobuf";
import { NO_BYTES } from "@quorate/world";

export interface AlarmMember {
  readonly memberId: bigint;
  /** A value of AlarmType. */
  readonly alarm: number;
}

/** Who has raised a NOSPACE alarm. "unknown": its row was written by etcd or an earlier release. */
export type AlarmOrigin = "member" | "operator" | "unknown";

export interface AlarmTable {
  put(key: Uint8Array, value: Uint8Array | null): void;
}

const MEMBER_ID = 0x08;
const ALARM = 0x10;
/** The tag of the field 1000, a varint. */
const BY_MEMBER = 1000 << 3;

/** The request by which a member, and not an operator, raises the NOSPACE alarm of this member. */
export function noSpaceRequest(memberId: bigint): Uint8Array {
  const request = AlarmRequest.encode({ action: AlarmAction.ACTIVATE, memberID: memberId, alarm: AlarmType.NOSPACE });
  const writer = new Writer(32);
  writer.raw(request, 0, request.length);
  writer.varint(BY_MEMBER);
  writer.varint(1);
  return writer.copy();
}

/** The origin of the well-formed AlarmRequest in `bytes[start, end)`. */
export function originOfRequest(bytes: Uint8Array, start: number, end: number): AlarmOrigin {
  const reader = new Reader();
  reader.reset(bytes, start, end);
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === BY_MEMBER) return "member";
    reader.skip(tag);
  }
  return "operator";
}

export class Alarms {
  readonly #table: AlarmTable;
  #raised: AlarmMember[] = [];
  /** The origins of the NOSPACE alarms, by member. */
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

  /** All alarms of a type; AlarmType.NONE stands for every type. */
  list(type: number): AlarmMember[] {
    return this.#raised.filter((each) => type === AlarmType.NONE || each.alarm === type);
  }

  isRaised(type: number): boolean {
    for (let i = 0; i < this.#raised.length; i++) if (this.#raised[i]!.alarm === type) return true;
    return false;
  }

  /** Who has raised the NOSPACE alarm of this member; null if it has none. */
  originOf(memberId: bigint): AlarmOrigin | null {
    return this.#origins.get(memberId) ?? null;
  }

  /** Raises an alarm and returns it, also if it was raised already. An alarm that an operator has raised stays the operator's. */
  activate(alarm: AlarmMember, origin: AlarmOrigin = "unknown"): AlarmMember {
    if (!this.#raised.some((each) => same(each, alarm))) {
      this.#raised.push(alarm);
      this.#table.put(encode(alarm), NO_BYTES);
    }
    const before = this.originOf(alarm.memberId);
    if (alarm.alarm === AlarmType.NOSPACE && before !== "operator" && before !== origin) {
      this.#origins.set(alarm.memberId, origin);
      if (origin !== "unknown") this.#table.put(encode(alarm), Buffer.from(origin));
    }
    return alarm;
  }

  /** Ends an alarm and returns it; null if exactly this alarm was not raised. */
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

/** Never empty, as a table's key must be: no alarm has the type NONE, whose encoding would be. */
function encode(alarm: AlarmMember): Uint8Array {
  const writer = new Writer(16);
  if (alarm.memberId !== 0n) {
    writer.byte(MEMBER_ID);
    writer.varintBig(alarm.memberId);
  }
  if (alarm.alarm !== 0) {
    writer.byte(ALARM);
    writer.varint(alarm.alarm);
  }
  return writer.copy();
}

function decode(bytes: Uint8Array): AlarmMember {
  const reader = new Reader();
  reader.reset(bytes, 0, bytes.length);
  let memberId = 0n;
  let alarm = 0;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === MEMBER_ID) memberId = reader.uint64Big();
    else if (tag === ALARM) alarm = reader.int32();
    else reader.skip(tag);
  }
  return { memberId, alarm };
}
