/** Finds out whether a member takes writes. */
import { DeleteRangeRequest } from "@quorate/api/messages";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";

/** Deleting a key that nobody writes goes through the log like any write, and adds no revision. */
const REQUEST = { key: Buffer.from("probe") };
const PATIENCE_MS = 1000;

export function probe(cluster: Cluster, node: SimNode, done: (isTaken: boolean) => void): void {
  const path = "/etcdserverpb.KV/DeleteRange";
  cluster.calls.call(node, path, DeleteRangeRequest, REQUEST, PATIENCE_MS, ({ bytes }) => done(bytes !== null));
}
