/**
 * Revokes the leases that a recovered cluster has inherited, after the faults heal. Otherwise their periodic lease
 * checkpoints would keep the cluster from becoming idle.
 */
import { LeaseRevokeRequest } from "@quorate/api/messages";
import type { Actor, PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";

const TIMEOUT_MS = 3000;
const IN_FLIGHT_MAX = 50;

export class InheritedLeases implements Actor {
  readonly #cluster: Cluster;
  readonly #revoking = new Set<bigint>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  pendingForQuiescence(): PendingCondition | null {
    const { calls, sim } = this.#cluster;
    const leader = this.#cluster.leader();
    const leases = leader?.member.state.lessor.leases() ?? [];
    for (const ID of leases.slice(0, IN_FLIGHT_MAX).filter((id) => !this.#revoking.has(id))) {
      this.#revoking.add(ID);
      calls.call(leader!, "/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, { ID }, TIMEOUT_MS, ({ bytes }) => {
        this.#revoking.delete(ID);
        if (bytes !== null) sim.count("inheritedLeasesRevoked");
      });
    }
    if (leader !== null && leases.length + this.#revoking.size === 0) return null;
    return { oracle: "liveness", rule: "the old cluster's leases can be revoked", detail: `${leases.length} are left` };
  }
}
