/** The faults of gray runs, with what clients may expect under each. */
import type { Fault } from "../faults/fault.ts";
import {
  ALL_SYNCS_SLOW,
  CLUSTER_PAUSES,
  CUT_FROM_LEADER,
  CUT_FROM_PEERS,
  DEAF,
  DISTANT,
  FIREWALLED,
  PACKET_LOSS,
  SLOW_SYNCS,
  SMALL_MTU,
  STALLED_DISK,
  STARVED,
  THIN_LINK,
} from "../faults/gray-faults.ts";

export interface Scenario {
  readonly fault: Fault;
  readonly victim: "leader" | "follower";
  /** From this long after the fault begins, clients must be served. By default they may notice the fault. */
  readonly maskedAfterMs?: number;
  /** If set, no member may refuse a call, and no leader may be deposed as slow. */
  readonly isHarmless?: true;
  /** Default: the seconds of the run spec. */
  readonly lastsMs?: number;
}

/** A seed's remainder selects the scenario. */
export const SCENARIOS: readonly Scenario[] = [
  { fault: STALLED_DISK, victim: "follower", maskedAfterMs: 5000 },
  { fault: STALLED_DISK, victim: "leader", maskedAfterMs: 5000 },
  { fault: CUT_FROM_PEERS, victim: "follower", maskedAfterMs: 5000 },
  { fault: CUT_FROM_PEERS, victim: "leader", maskedAfterMs: 5000 },
  { fault: CUT_FROM_LEADER, victim: "follower", maskedAfterMs: 5000 },
  { fault: DEAF, victim: "follower", maskedAfterMs: 5000 },
  { fault: DEAF, victim: "leader", maskedAfterMs: 5000 },
  { fault: PACKET_LOSS, victim: "follower", maskedAfterMs: 10_000 },
  { fault: SMALL_MTU, victim: "follower", maskedAfterMs: 10_000 },
  { fault: THIN_LINK, victim: "follower", maskedAfterMs: 10_000 },
  { fault: PACKET_LOSS, victim: "leader", maskedAfterMs: 15_000 },
  { fault: SMALL_MTU, victim: "leader", maskedAfterMs: 15_000 },
  { fault: THIN_LINK, victim: "leader", maskedAfterMs: 15_000 },
  { fault: STARVED, victim: "leader", maskedAfterMs: 15_000 },
  { fault: FIREWALLED, victim: "leader", maskedAfterMs: 10_000 },
  { fault: FIREWALLED, victim: "follower", maskedAfterMs: 10_000 },
  { fault: STARVED, victim: "follower" },
  { fault: SLOW_SYNCS, victim: "follower", isHarmless: true },
  { fault: SLOW_SYNCS, victim: "leader", isHarmless: true },
  { fault: ALL_SYNCS_SLOW, victim: "leader", isHarmless: true },
  { fault: DISTANT, victim: "follower", isHarmless: true, maskedAfterMs: 0 },
  { fault: DISTANT, victim: "leader", isHarmless: true, maskedAfterMs: 0 },
  { fault: CLUSTER_PAUSES, victim: "leader", isHarmless: true },
  { fault: STALLED_DISK, victim: "follower", isHarmless: true, lastsMs: 3000 },
  { fault: STALLED_DISK, victim: "leader", isHarmless: true, lastsMs: 3000 },
];
