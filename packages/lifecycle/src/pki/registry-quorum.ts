/**
 * Decides when a revocation is acknowledged, and when a machine has heard from enough voters to know every acknowledged
 * revocation. "Voters" are members here, because a witness stores no registry.
 */

/** What a request for a member's registry showed. "lost" means that the member has lost its stored registry. */
export type PullState = "intact" | "lost" | "rejected" | "unreachable";

export function majorityOf(voterCount: number): number {
  return Math.floor(voterCount / 2) + 1;
}

/**
 * Returns true if enough members have stored a change for it to be acknowledged. That is a majority of the voters.
 *
 * With a witness, half of the voters serve on their own ({@link mayServe}). So fewer than half may lack the change, even
 * after a learner's promotion or the removal of an odd voter: no member with up to three voters, and one with four or five.
 */
export function isAcknowledged(
  holders: readonly { readonly role: string; readonly state: string }[],
  hasWitness: boolean,
): boolean {
  const voters = holders.filter(({ role }) => role === "voter");
  if (voters.filter(({ state }) => state === "confirmed").length < majorityOf(voters.length)) return false;
  const lackingCount = holders.filter(({ role, state }) => role !== "observer" && state !== "confirmed").length;
  return !hasWitness || lackingCount === 0 || lackingCount < Math.floor(voters.length / 2);
}

/** Returns true if a machine that has caught up with its cluster has heard from enough voters to admit certificates. */
export function mayServe(states: readonly PullState[], hasWitness: boolean): boolean {
  return hasWitness ? knowsAllRevocations(states) : hasHeardMajority(states);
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
 * majority. A voter that has lost its registry counts as not heard. If all voters have responded, one intact
 * registry suffices, because no other exists.
 */
export function knowsAllRevocations(states: readonly PullState[]): boolean {
  const count = (wanted: PullState): number => states.filter((state) => state === wanted).length;
  const heardCount = count("intact");
  if (states.length === 0) return false;
  if (states.length - heardCount < majorityOf(states.length)) return true;
  return heardCount > 0 && heardCount + count("lost") === states.length;
}
