/**
 * Decides whether a pod of a StatefulSet can stop without costing its cluster the quorum. quorum-guard.ts collects the
 * inputs.
 *
 * Guarantees, which quorum-guard.test.ts checks with whole clusters: a voter that its cluster needs for a quorum stops
 * only if waiting cannot help, because the StatefulSet is too small to tolerate a restart or is being shut down.
 */

/**
 * The shutdown state that another voter reports.
 *
 * - serving: the voter has just completed a linearizable read
 * - waiting: like serving, but the voter has received SIGTERM, and will stop when that is safe
 * - stopping: the voter is stopping, or is making its last quorum check before it stops
 * - unguarded: the voter runs without --keep-quorum, and stops immediately on SIGTERM
 * - down: the voter does not respond, or cannot complete a linearizable read
 */
export type VoterState = "serving" | "waiting" | "stopping" | "unguarded" | "down";

/**
 * Returns true if the other voters form a quorum without this member. `others` has the state of every voter except this
 * member.
 */
export function isQuorumWithout(others: readonly VoterState[]): boolean {
  const stayingCount = others.filter(stays).length;
  return stayingCount > (others.length + 1) / 2;
}

/**
 * Returns true if delaying this member's stop cannot preserve the quorum. `replicas` is the StatefulSet's replica
 * count: 0 if the StatefulSet is deleted, and null if Kubernetes does not respond.
 */
export function isWaitingUseless(others: readonly VoterState[], replicas: number | null): boolean {
  const voterCount = others.length + 1;
  // Stop waiting if the whole StatefulSet is shutting down. `replicas === 0` alone does not prove that: the value is
  // also 0 if Kubernetes denied the query, perhaps only because the pod's token has expired. So also require that no
  // other pod is still serving normally.
  if (replicas === 0 && !others.some((state) => state === "serving" || state === "unguarded")) return true;
  // The only voter of a cluster has no other members whose quorum it must protect. It waits only if the replica count
  // shows that more voters are about to join. If Kubernetes has not supplied that count, do not wait.
  if (voterCount === 1 && replicas === null) return true;
  // A cluster of one or two voters loses its quorum whenever a voter restarts, so waiting is useless. But do wait if
  // the cluster is about to change size, which shows as a nonzero replica count that differs from the voter count:
  // another voter is then about to join, or this voter is about to be removed.
  return voterCount <= 2 && others.every(stays) && (replicas === voterCount || replicas === 0);
}

export function stays(state: VoterState): boolean {
  return state !== "down" && state !== "stopping";
}
