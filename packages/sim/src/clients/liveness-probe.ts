/**
 * Requests that change no key. The simulator sends them to test whether a member is serving, or to generate Raft
 * traffic.
 */
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";

/**
 * A request to delete a key that is never written. It goes through the Raft log like any write, but creates no
 * revision.
 */
const REQUEST = { key: Buffer.from("probe") };
const TIMEOUT_MS = 1000;

export function probe(cluster: Cluster, node: SimNode, done?: (isAccepted: boolean) => void): void {
  cluster.calls.send(node, "DeleteRange", REQUEST, TIMEOUT_MS, ({ response }) => done?.(response !== null));
}

/**
 * Sends a linearizable read, which makes the member request a read index. oracles/leader-rules.ts checks that index.
 */
export function probeRead(cluster: Cluster, node: SimNode, done?: (isAnswered: boolean) => void): void {
  cluster.calls.send(node, "Range", REQUEST, TIMEOUT_MS, ({ response }) => done?.(response !== null));
}
