/** Tells the user of `quorate space free` why the cluster still rejects writes, and what helps. */
import { blockedCompactionAdvice } from "@quorate/health";
import { sizeText } from "@quorate/platform/formats";
import { hasCompacted } from "./compaction-wait.ts";
import type { Voter, VoterStatus } from "./member-usage.ts";
import { nameText } from "./usage-report.ts";

export const RESUME_HINT = '"quorate space free --history" continues without deleting keys';

/** Returns why writes are still rejected after the compaction at `revision`, and what to do about it. */
export function rejectionAdvice(voters: readonly Voter[], revision: number): string {
  const blocked = voters.find(({ state }) => isCompactionBlocked(state));
  if (blocked !== undefined) {
    const full = `the volume of ${nameText(Buffer.from(blocked.name))} is full`;
    return `${full}. ${blockedCompactionAdvice(blocked.state!.usage!.compactionMissingBytes)}`;
  }

  // This comes before the check of the compaction, because a voter with a full volume may not even receive it.
  const lowOnDisk = voters.find(({ state }) => (state?.usage?.volumeMissingBytes ?? 0) > 0);
  if (lowOnDisk !== undefined) {
    const needs = `${sizeText(lowOnDisk.state!.usage!.volumeMissingBytes)} more have to be free on the volume of ${nameText(Buffer.from(lowOnDisk.name))}`;
    const remedy =
      'Enlarge it, delete files of other programs there, or free a prefix; "quorate cluster status" says which helps';
    return `${needs}. ${remedy}`;
  }

  // The quota is a reason to delete more keys only if a voter is still full after its compaction. A voter without a
  // leader is cut off, and has been reported as not checked.
  const compacted = voters.filter(({ state }) => hasCompacted(state, revision));
  const isFull = ({ state }: Voter): boolean => state?.usage?.hasRoom === false;
  const fullWithLeader = voters.find((voter) => isFull(voter) && voter.state!.status.leader !== 0n);
  if (fullWithLeader !== undefined && !compacted.some(isFull)) {
    const unfinished = `${nameText(Buffer.from(fullWithLeader.name))} has not finished the compaction`;
    return `${unfinished}. "quorate cluster status" says whether it lags or needs a repair. Afterward, ${RESUME_HINT}`;
  }

  const remedy =
    'Free another prefix, or start the members with a larger --quota-backend-bytes, or more memory if "quorate cluster status" says so';
  return `a tenth of the quota has to be free. ${remedy}`;
}

/** True if the member's last attempt to commit a compaction found its volume full. */
export function isCompactionBlocked(state: VoterStatus | null): boolean {
  return (state?.usage?.compactionMissingBytes ?? 0) > 0;
}
