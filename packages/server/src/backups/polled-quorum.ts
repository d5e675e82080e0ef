/** Tells a stopping member whether it can still make a full backup, and whether the others can after it has exited. */
import type { PolledQuorum } from "@quorate/backups/writing/drain";
import { countVotes, PRESUMED_WITNESS, type VoterState } from "@quorate/health";
import type { ReportOutcome } from "@quorate/host/peers/peer-client";
import type { Membership } from "@quorate/membership";

/** `answers` are the other members' responses, by ID. Members that make no backups, or run etcd, vote too. */
export function polledQuorum(
  membership: Pick<Membership, "voters" | "witness">,
  ownId: bigint,
  answers: ReadonlyMap<bigint, ReportOutcome>,
): PolledQuorum {
  const ownWitness = membership.witness === null ? undefined : PRESUMED_WITNESS;
  const now = membership.voters().map(({ id }) => {
    if (id === ownId) return { isLearner: false, isReachable: true, isStopping: true, witness: ownWitness };

    const answer = answers.get(id);
    const report = answer?.kind === "reported" ? answer.report : undefined;
    return {
      isLearner: false,
      isReachable: report !== undefined || answer?.kind === "foreign",
      isStopping: report?.backups?.continuous?.stopping !== undefined,
      witness: report?.witness,
    };
  });

  const afterStop = now.map((voter) => ({ ...voter, isReachable: voter.isReachable && !voter.isStopping }));
  return { holdsNow: isQuorum(now), outlastsStop: isQuorum(afterStop) };
}

function isQuorum(voters: readonly VoterState[]): boolean {
  const { reachable, needed } = countVotes(voters);
  return reachable >= needed;
}
