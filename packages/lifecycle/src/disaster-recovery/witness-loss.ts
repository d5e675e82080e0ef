/**
 * Decides which acknowledged writes a recovery may lose if the old cluster has a witness (decision 0017). The witness is
 * a voter without data, so half of the voting members can acknowledge writes that the other half never sees. Only the
 * witness's record can rule that out.
 *
 * Guarantees, which witness-loss.test.ts checks: a record that members would reject proves nothing.
 */
import { hasMajority, type LogEnd, PRESUMED_WITNESS } from "@quorate/health";
import type { Member, Witness } from "@quorate/membership";
import {
  hasAcknowledgedEntries,
  index,
  NO_NODE,
  term,
  type WitnessIdentity,
  type WitnessRecord,
  witnessRecordProblem,
} from "@quorate/raft";
import type { WitnessStore } from "../witness/store.ts";

/** The witness of the cluster that a recovery replaces. `sequence` is 0 if it is unknown. */
export interface OldWitness extends WitnessIdentity, Pick<Witness, "location" | "sequence"> {}

/** The witness's record, or a clause that says why there is no usable one. */
export type WitnessReading = WitnessRecord | { readonly problem: string };

const PROBLEM_TEXTS = {
  corrupt: "its record is corrupt",
  foreign: "its record belongs to another cluster or witness",
  "rolled back": "its record was rolled back",
} as const;

/** Reads the record, and checks it as a member does. Never rejects. */
export async function readOldWitness(store: Pick<WitnessStore, "read">, witness: OldWitness): Promise<WitnessReading> {
  const { clusterId, witnessId, sequence } = witness;
  const record = await store.read({ clusterId, witnessId }).catch((error: Error) => error);
  if (record instanceof Error) return { problem: `its record cannot be read: ${record.message}` };
  if (record === null) return { problem: "its record is missing" };
  if (record === "corrupt") return { problem: PROBLEM_TEXTS.corrupt };
  const problem = witnessRecordProblem(record, witness, sequence);
  return problem === null ? record : { problem: PROBLEM_TEXTS[problem] };
}

/** What a recovery has read of the old cluster. */
export interface RecoveredData {
  readonly members: readonly Member[];
  readonly removedIds: readonly bigint[];
  /** The members whose Raft logs are known. */
  readonly seenIds: readonly bigint[];
  /** The end of the most recent of those logs. */
  readonly lastEntry: LogEnd;
}

/** True if the record proves that the data has every entry that was committed with the witness. */
function hasWitnessedWrites(reading: WitnessReading, data: Omit<RecoveredData, "members">): boolean {
  if ("problem" in reading) return false;
  const lastEntry = { term: term(data.lastEntry.term), index: index(data.lastEntry.index) };
  // The witness trusts the recorded leader's log. A recovery does so only if the record does not show it to be an old copy.
  const isLeadersLog =
    data.seenIds.includes(reading.leader) && reading.lastIndex === null && lastEntry.term === reading.leaderTerm;
  const hasRemoved = (id: bigint): boolean => data.removedIds.includes(id);
  return isLeadersLog || hasAcknowledgedEntries(reading, { id: NO_NODE, term: reading.term, lastEntry, hasRemoved });
}

/**
 * True if the stopped member `id` needs no recovery: the witness would vote for it, and completes a quorum with it and the
 * running members. `data` is that member's own.
 */
export function isElectableWithWitness(
  reading: WitnessReading,
  id: bigint,
  data: Omit<RecoveredData, "seenIds">,
  runningIds: readonly bigint[],
): boolean {
  const voters = data.members.filter(({ isLearner }) => !isLearner);
  if (!voters.some((each) => each.id === id)) return false;
  const states = voters.map((each) => ({
    isLearner: false,
    isReachable: each.id === id || runningIds.includes(each.id),
    witness: PRESUMED_WITNESS,
  }));
  return hasMajority(states) && hasWitnessedWrites(reading, { ...data, seenIds: [id] });
}

export type WitnessLoss =
  /** The data lacks whatever `leaderId` committed with the witness after the data's end. */
  | { readonly kind: "behind"; readonly leaderId: bigint }
  /** The `unseen` voters may have committed writes with the witness. */
  | { readonly kind: "unknown"; readonly problem: string; readonly unseen: readonly Member[] };

/**
 * Returns null if the data lacks no write that was committed with the witness. `unseenQuorum` covers the writes that
 * members committed without it.
 */
export function witnessLossOf(reading: WitnessReading, data: RecoveredData): WitnessLoss | null {
  if (hasWitnessedWrites(reading, data)) return null;
  const voters = data.members.filter(({ isLearner }) => !isLearner);
  // The data lacks entries of the recorded leader, so any log of that leader that was read is an old copy.
  const leaderId = "problem" in reading ? null : reading.leader;
  const unseen = voters.filter(({ id }) => id === leaderId || !data.seenIds.includes(id));
  if (2 * (unseen.length + 1) <= voters.length + 1) return null;
  if ("problem" in reading) return { kind: "unknown", problem: reading.problem, unseen };
  if (!data.seenIds.includes(reading.leader)) return { kind: "behind", leaderId: reading.leader };
  return { kind: "unknown", problem: "its record is newer than the data, which may be an old copy", unseen };
}

/**
 * Returns the voters whose logs are unknown if they are a quorum, and otherwise none. A write is acknowledged once a
 * quorum has it, so it can be missing only then.
 */
export function unseenQuorum({ members, seenIds }: Pick<RecoveredData, "members" | "seenIds">): Member[] {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const unseen = voters.filter(({ id }) => !seenIds.includes(id));
  return 2 * unseen.length > voters.length ? unseen : [];
}

/** True if a leader has engaged or released the witness between two readings, which shows that the old cluster works. */
export function wasUsedBetween(before: WitnessReading, after: WitnessReading): boolean {
  if ("problem" in before || "problem" in after) return false;
  return before.leaderTerm !== after.leaderTerm || before.lastIndex !== after.lastIndex;
}
