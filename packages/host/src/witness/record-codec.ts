/**
 * The stored form of a witness record: at most 163 lowercase ASCII characters, so that it is also a valid file name.
 *
 *   quorate-witness-CLUSTER-WITNESS.v1.SEQUENCE.TERM.VOTE.LEADER.LEADER_TERM.LAST_INDEX.CHECKSUM
 *   └──────────── key ────────────┘
 *
 * IDs are hexadecimal, and LAST_INDEX is "engaged" while the witness is engaged. CHECKSUM is the first four bytes of
 * the SHA-256 of the text before its dot. A record has exactly one encoding, so comparing texts compares records.
 */
import { createHash } from "node:crypto";
import type { Index, Term, WitnessIdentity, WitnessRecord } from "@quorate/raft";
import { KEY_PREFIX } from "./registers.ts";

const ID = "(0|[1-9a-f][0-9a-f]{0,15})";
const COUNT = "(\\d{1,16})";
const KEY = new RegExp(`^${KEY_PREFIX}${ID}-${ID}$`);
const RECORD = new RegExp(["^([^.]+)", "v1", COUNT, COUNT, ID, ID, COUNT, `(?:${COUNT}|engaged)`, ""].join("\\."));

export function encodeKey({ clusterId, witnessId }: WitnessIdentity): string {
  return `${KEY_PREFIX}${clusterId.toString(16)}-${witnessId.toString(16)}`;
}

/** Returns null if `key` is not the key of a witness. */
export function decodeKey(key: string): WitnessIdentity | null {
  const match = KEY.exec(key);
  return match && { clusterId: BigInt(`0x${match[1]}`), witnessId: BigInt(`0x${match[2]}`) };
}

export function encodeRecord(record: WitnessRecord): string {
  const { sequence, term, vote, leader, leaderTerm, lastIndex } = record;
  const fields = [sequence, term, vote.toString(16), leader.toString(16), leaderTerm, lastIndex ?? "engaged"];
  const text = [encodeKey(record), "v1", ...fields].join(".");
  return `${text}.${createHash("sha256").update(text).digest("hex").slice(0, 8)}`;
}

/** Returns "corrupt" for any text that {@link encodeRecord} does not produce, including other versions. */
export function decodeRecord(text: string): WitnessRecord | "corrupt" {
  const [, key = "", sequence, term, vote, leader, leaderTerm, lastIndex] = RECORD.exec(text) ?? [];
  const identity = decodeKey(key);
  if (identity === null) return "corrupt";
  const record: WitnessRecord = {
    ...identity,
    sequence: Number(sequence),
    term: Number(term) as Term,
    vote: BigInt(`0x${vote}`),
    leader: BigInt(`0x${leader}`),
    leaderTerm: Number(leaderTerm) as Term,
    lastIndex: lastIndex === undefined ? null : (Number(lastIndex) as Index),
  };
  return encodeRecord(record) === text ? record : "corrupt";
}

/** True if the texts are different records with the same sequence number, of which at most one is ever stored. */
export function areRivals(text: string, otherText: string): boolean {
  const [record, other] = [decodeRecord(text), decodeRecord(otherText)];
  return text !== otherText && record !== "corrupt" && other !== "corrupt" && record.sequence === other.sequence;
}
