/**
 * Decides whether a pod of a StatefulSet can stop without costing its cluster the quorum. quorum-guard.ts collects the facts.
 *
 * Invariant: a voter whose cluster has a quorum only with it stops only if waiting cannot help, which is when the StatefulSet is too
 * small to tolerate a restart, or is being shut down. quorum-guard.test.ts checks that with whole clusters.
 */

/**
 * What another voter says of itself.
 *
 *  - serving: it has just completed a linearizable read
 *  - waiting: the same, but it has been told to stop, and stops when that is safe
 *  - stopping: it stops, or is making its last check before that
 *  - unguarded: it runs without --keep-quorum, and stops as soon as it is told to
 *  - down: it does not answer, or cannot read through the quorum
 */
export type VoterState = "serving" | "waiting" | "stopping" | "unguarded" | "down";

/** Whether the voters in `others` are a quorum without the one voter that is not listed. */
export function isQuorumWithout(others: readonly VoterState[]): boolean {
  const stayingCount = others.filter(stays).length;
  return stayingCount > (others.length + 1) / 2;
}

/**
 * Returns true if delaying the stop cannot preserve the quorum. `replicas` is the StatefulSet's replica count: 0 if it
 * is deleted, and null if Kubernetes does not respond.
 */
export function isWaitingUseless(others: readonly VoterState[], replicas: number | null): boolean {
  const voterCount = others.length + 1;
  // Kubernetes also denies access when a token has expired, so the other pods have to confirm a shutdown.
  if (replicas === 0 && !others.some((state) => state === "serving" || state === "unguarded")) return true;
  // A lone voter leaves no other member without a quorum. It waits only if it knows that more are about to join.
  if (voterCount === 1 && replicas === null) return true;
  // With any other number of replicas a voter is about to join, or this one is about to be removed.
  return voterCount <= 2 && others.every(stays) && (replicas === voterCount || replicas === 0);
}

export function stays(state: VoterState): boolean {
  return state !== "down" && state !== "stopping";
}
