/** Merges the voters' views of the witness, for the findings, `cluster status` and the console. */
import { isReachable } from "./findings/finding.ts";
import { nameOf, type ReportedMember } from "./report.ts";
import { quorumOf, type WitnessState, witnessViewOf } from "./votes.ts";
import type { WitnessReport } from "./witness-report.ts";

export interface WitnessStatus extends Pick<WitnessReport, "id" | "location"> {
  readonly state: WitnessState;
  /** One element for each voting member. */
  readonly members: readonly WitnessAccess[];
}

export interface WitnessAccess extends Pick<WitnessReport, "error" | "isSlow" | "isEngaged" | "lacksWritesOf"> {
  /** The member's ID. */
  readonly id: string;
  readonly name: string;
  /** The result of the member's last operation on the witness; "unknown" if the member itself is unreachable. */
  readonly access: "ok" | "unknown" | NonNullable<WitnessReport["problem"]>;
}

/** Returns undefined if the cluster has no witness. */
export function witnessStatusOf(members: readonly ReportedMember[]): WitnessStatus | undefined {
  const state = quorumOf(members).witness;
  if (state === undefined) return undefined;
  const { id, location } = witnessViewOf({ report: null }, members)!;
  const accessOf = (member: ReportedMember): WitnessAccess => {
    const { id: _id, location: _location, problem, ...view } = witnessViewOf(member, members)!;
    return {
      id: member.id,
      name: nameOf(member),
      access: isReachable(member) ? (problem ?? "ok") : "unknown",
      ...view,
    };
  };
  return { id, location, state, members: members.filter(({ isLearner }) => !isLearner).map(accessOf) };
}

/** Returns a summary like "m1: ok, m2: unreachable". */
export function witnessAccessText({ members }: WitnessStatus): string {
  return members
    .map(({ name, access, isSlow }) => `${name}: ${access === "ok" && isSlow ? "slow" : access}`)
    .join(", ");
}
