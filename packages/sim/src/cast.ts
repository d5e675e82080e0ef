/** Everybody who acts on a cluster or judges it. Each decides from the world's theme and its own traits whether and how much. */
import type { Actor } from "./actor.ts";
import { Workload } from "./clients/workload.ts";
import type { Cluster } from "./cluster/cluster.ts";
import { Nemesis } from "./faults/nemesis.ts";
import { Machines } from "./operator/machines.ts";
import { MemberChanges } from "./operator/member-changes.ts";
import { EqualState } from "./oracles/equal-state.ts";
import { LeaderRules } from "./oracles/leader-rules.ts";
import { Liveness } from "./oracles/liveness.ts";
import { MembershipRules } from "./oracles/membership.ts";
import { RaftSituations } from "./search/raft-situations.ts";

export function castOf(cluster: Cluster): Actor[] {
  return [
    // Oracles
    new EqualState(cluster, cluster.ledger),
    new Liveness(cluster),
    new LeaderRules(cluster),
    new RaftSituations(cluster),

    // Faults
    new Nemesis(cluster),

    // Keys and watches
    new Workload(cluster),

    // Leases, locks and users

    // The operator
    new MembershipRules(cluster),
    new Machines(cluster),
    new MemberChanges(cluster),
    cluster.operator,

    // Backups and rescues
  ];
}
