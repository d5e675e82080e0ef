/** What all views of one client share: its calls, its leases and its watches. */
import type { Bound } from "@quorate/api";
import type { Cluster } from "./cluster/cluster.ts";
import { LeaseKeepAlive } from "./lease/lease-keepalive.ts";
import { WatchStreams } from "./watch/watch-streams.ts";

export interface ClientCore {
  readonly cluster: Cluster;
  readonly leases: LeaseKeepAlive;
  readonly watches: WatchStreams;
  /** For reads and watches that have no bound of their own. */
  readonly bound?: Bound | undefined;
}

export function coreOn(cluster: Cluster, bound?: Bound): ClientCore {
  return { cluster, leases: new LeaseKeepAlive(cluster), watches: new WatchStreams(cluster), bound };
}
