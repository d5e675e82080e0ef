/** Decides when a machine has heard from enough voters to know every acknowledged revocation. */

/** What a request for a member's registry showed. "lost" means that the member has lost its stored registry. */
export type PullState = "intact" | "lost" | "unsupported" | "rejected" | "unreachable";

export function majorityOf(voterCount: number): number {
  return Math.floor(voterCount / 2) + 1;
}

/**
 * Like {@link knowsAllRevocations}, but a majority of the voters must also have responded. Half of an even number is not
 * enough, because a revocation may have been acknowledged before a voter that stored it was removed.
 */
export function hasHeardMajority(states: readonly PullState[]): boolean {
  const respondedCount = states.filter((state) => state !== "unreachable" && state !== "rejected").length;
  return knowsAllRevocations(states) && respondedCount >= majorityOf(states.length);
}

/**
 * Returns true if merging the voters' registries has yielded every acknowledged revocation that still exists. `states`
 * has one item for each voter, including this machine if it is one.
 *
 * A revocation is acknowledged when a majority has stored it, so the voters that were not heard must be fewer than a
 * majority. A voter that has lost its registry counts as not heard. A voter of an earlier release counts as heard,
 * because it never confirms a revocation. If all voters have responded, one intact registry suffices, because no
 * other exists.
 */
export function knowsAllRevocations(states: readonly PullState[]): boolean {
  const count = (...wanted: PullState[]): number => states.filter((state) => wanted.includes(state)).length;
  const heardCount = count("intact", "unsupported");
  if (states.length === 0) return false;
  if (states.length - heardCount < majorityOf(states.length)) return true;
  return count("intact") > 0 && heardCount + count("lost") === states.length;
}
