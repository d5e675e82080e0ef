/** Tells the user of `quorate space free` why the cluster still rejects writes, and what helps. */
import { blockedCompactionAdvice } from "@quorate/health";
import { sizeText } from "@quorate/platform/formats";
import { hasCompacted } from "./compaction-wait.ts";
import type { Voter, VoterStatus } from "./member-usage.ts";
import { nameText } from "./usage-report.ts";

export const RESUME_HINT = '"quorate space free --history" continues without deleting keys';

const QUOTA_ADVICE =
  "a tenth of the quota has to be free. " +
  'Free another prefix, or start the members with a larger --quota-backend-bytes, or more memory if "quorate cluster status" says so';
const UNKNOWN_CAUSE_ADVICE = `Look for the cause with "quorate cluster status". Afterward, ${RESUME_HINT}`;

/**
 * Returns why writes are still rejected after the compaction at `revision`, and what to do about it. A voter that has
 * not finished that compaction, or could not be checked, is no reason to delete more keys.
 */
export function rejectionAdvice(voters: readonly Voter[], revision: number): string {
  const blocked = voters.find(({ state }) => isCompactionBlocked(state));
  if (blocked !== undefined) {
    const remedy = blockedCompactionAdvice(blocked.state!.usage!.compactionMissingBytes);
    return `the volume of ${nameOf(blocked)} is full. ${remedy}`;
  }

  const connected = voters.filter(hasLeader);
  const compacted = connected.filter(({ state }) => hasCompacted(state, revision));
  const lowOnDisk = compacted.find(isLowOnDisk);
  if (lowOnDisk !== undefined) {
    const remedy =
      'Enlarge it, delete files of other programs there, or free a prefix; "quorate cluster status" says which helps';
    return `${missingSpaceText(lowOnDisk)}. ${remedy}`;
  }
  if (compacted.some(isFull)) return QUOTA_ADVICE;

  const lagging = connected.find(isFull);
  if (lagging !== undefined) return laggingAdvice(lagging);

  const unchecked = voters.filter((voter) => !hasLeader(voter)).map(nameOf);
  if (unchecked.length > 0) return `${unchecked.join(", ")} could not be checked. ${UNKNOWN_CAUSE_ADVICE}`;

  // Members that run etcd do not say whether they have room. They are defragmented, and no other voter is full.
  const hasVoterWithoutUsage = connected.some(({ state }) => state!.usage === null);
  return hasVoterWithoutUsage ? QUOTA_ADVICE : `no voter says that it is full. ${UNKNOWN_CAUSE_ADVICE}`;
}

/** True if the member's last attempt to commit a compaction found its volume full. */
export function isCompactionBlocked(state: VoterStatus | null): boolean {
  return (state?.usage?.compactionMissingBytes ?? 0) > 0;
}

/** Returns the advice for a full voter that has a leader, and has not finished the compaction. */
function laggingAdvice(voter: Voter): string {
  // A voter with a full volume may not even receive the compaction, so waiting need not help.
  if (isLowOnDisk(voter)) {
    const remedy =
      'It has not finished the compaction, so delete no more keys yet. "quorate cluster status" says what limits the volume';
    return `${missingSpaceText(voter)}. ${remedy}. Afterward, ${RESUME_HINT}`;
  }

  const remedy = '"quorate cluster status" says whether it lags or needs a repair';
  return `${nameOf(voter)} has not finished the compaction. ${remedy}. Afterward, ${RESUME_HINT}`;
}

function missingSpaceText(voter: Voter): string {
  return `${sizeText(voter.state!.usage!.volumeMissingBytes)} more have to be free on the volume of ${nameOf(voter)}`;
}

/** True if the voter's quota, memory or volume leaves no room for writes. */
function isFull({ state }: Voter): boolean {
  return state?.usage?.hasRoom === false;
}

function isLowOnDisk({ state }: Voter): boolean {
  return (state?.usage?.volumeMissingBytes ?? 0) > 0;
}

/** False for a voter that is unreachable, or cut off from its peers. */
function hasLeader({ state }: Voter): boolean {
  return state !== null && state.status.leader !== 0n;
}

function nameOf({ name }: Voter): string {
  return nameText(Buffer.from(name));
}
