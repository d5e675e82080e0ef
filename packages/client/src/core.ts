/** The state that all namespaces of one client share: the cluster connection, lease keepalives and watch streams. */
import type { Bound } from "@quorate/api";
import type { Cluster } from "./cluster/cluster.ts";
import { LeaseKeepAlive } from "./lease/lease-keepalive.ts";
import { WatchStreams } from "./watch/watch-streams.ts";

export interface ClientCore {
  readonly cluster: Cluster;
  readonly leases: LeaseKeepAlive;
  readonly watches: WatchStreams;
  /** The default staleness bound of reads and watches. */
  readonly bound?: Bound | undefined;
}

export function coreOn(cluster: Cluster, bound?: Bound): ClientCore {
  return { cluster, leases: new LeaseKeepAlive(cluster), watches: new WatchStreams(cluster), bound };
}
