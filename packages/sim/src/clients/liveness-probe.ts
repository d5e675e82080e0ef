/** Calls that find out whether a member serves, or give its consensus something to do. They change no key. */
import { DeleteRangeRequest, RangeRequest } from "@quorate/api/messages";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";

/** Deleting a key that nobody writes goes through the log like any write, and adds no revision. */
const REQUEST = { key: Buffer.from("probe") };
const TIMEOUT_MS = 1000;

export function probe(cluster: Cluster, node: SimNode, done: (isAccepted: boolean) => void): void {
  const path = "/etcdserverpb.KV/DeleteRange";
  cluster.calls.call(node, path, DeleteRangeRequest, REQUEST, TIMEOUT_MS, ({ bytes }) => done(bytes !== null));
}

/** Makes the member ask for a read index, which oracles/leader-rules.ts judges. */
export function probeRead(cluster: Cluster, node: SimNode, done?: (isAnswered: boolean) => void): void {
  cluster.calls.call(node, "/etcdserverpb.KV/Range", RangeRequest, REQUEST, TIMEOUT_MS, ({ bytes }) =>
    done?.(bytes !== null),
  );
}
