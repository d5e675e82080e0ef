/**
 * A client that holds a few leases. It renews some and lets others expire, attaches keys to them, moves keys between
 * them, and queries their remaining TTL.
 */
import { RaftOp } from "@quorate/api";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import type { KvOperation, Txn } from "../oracles/kv-model.ts";
import { AWAITED_TTL_SECONDS } from "../oracles/lease-deadlines.ts";
import { LEASED_PREFIX } from "../oracles/strict-serializability.ts";
import { prefixed } from "./kv-operation-generator.ts";
import { LeaseCalls, type LeaseOracles } from "./lease-calls.ts";

interface Held {
  readonly id: bigint;
  /** From this time on the client stops renewing the lease, but still queries it. */
  readonly abandonedMs: number;
}

const LEASES_MAX = 4;
/** All lease clients share these keys, so that keys move between leases. */
const KEYS = ["a", "b", "c", "d"].map((name) => LEASED_PREFIX + name);
/**
 * The number of keys in one batch of a bulk write. A batch must fit into a transaction branch, which is limited to 128
 * operations. Three batches together hold more keys than a lease revocation deletes in one event-loop turn.
 */
const BULK_KEYS = 90;
/**
 * The lease TTLs to choose from. Members raise TTLs below the minimum to that minimum. Of the last three values, the
 * first overflows a 32-bit timer, the second is etcd's maximum TTL, and the third exceeds that maximum.
 */
const TTLS_SECONDS = [-1, 0, 1, 1, 2, 2, 2, 3, 3, 5, 5, AWAITED_TTL_SECONDS, 30, 30, 2_200_000, 9e9, 9e9 + 1];
const LARGEST_ID = 2n ** 63n - 1n;

export class LeaseClient {
  readonly #number: number;
  readonly #cluster: Cluster;
  readonly #calls: LeaseCalls;
  #held: Held[] = [];
  /** A lease ID that a member reported as not found, and that may be granted again. */
  #notFoundId = 0n;
  #grantCount = 0;
  #writeCount = 0;
  #bulksLeft: number;

  constructor(number: number, cluster: Cluster, oracles: LeaseOracles, everyMs: number) {
    this.#number = number;
    this.#cluster = cluster;
    this.#calls = new LeaseCalls(`l${number}`, cluster, oracles);
    this.#calls.onNotFound = (id) => {
      this.#held = this.#held.filter((each) => each.id !== id);
      this.#notFoundId = id;
    };
    cluster.sim.every(`l${number}`, everyMs, (rng) => this.#step(rng));
    const { config, prngs } = cluster.sim;
    // No bulk writes with tiny compaction batches: compacting that many keys would take minutes.
    const mayBulk = number === 1 && config.settings.compactionBatchLimit! > 100 && config.applyBudget > 1;
    this.#bulksLeft = mayBulk ? 1 : 0;
    if (config.profile === "leases" && prngs.parameter("renewals meet checkpoints", [true, false, false, false])) {
      cluster.listen(this);
    }
  }

  started(node: SimNode): void {
    const { proposals } = node.member;
    const proposeOwn = proposals.proposeOwn.bind(proposals);
    proposals.proposeOwn = (op, ...rest) => {
      proposeOwn(op, ...rest);
      if (op === RaftOp.LeaseCheckpoint) this.#renewAll(node);
    };
  }

  /**
   * Renews all of this client's leases just after the leader has proposed lease checkpoints, so that the renewals
   * arrive before the checkpoints are applied.
   */
  #renewAll(node: SimNode): void {
    const { sim } = this.#cluster;
    const rng = sim.phase === "faults" ? sim.step(`r${this.#number}`) : null;
    if (rng === null || !rng.oneIn(2)) return;
    sim.time.after(0, () => {
      if (node.state !== "up") return;
      this.#calls.closeStream();
      for (const { id } of this.#held) this.#calls.renew(id, node);
    });
  }

  #step(rng: Prng): void {
    const replaced = rng.oneIn(3) ? this.#replacedLeader() : null;
    const at = replaced ?? rng.pickIfAny(this.#cluster.runningNodes());
    if (at === null) return;
    const calls = this.#calls;
    const held = rng.pickIfAny(this.#held);
    if (held === null || rng.oneIn(this.#held.length < LEASES_MAX ? 5 : 40)) return this.#grant(at, rng);
    const choice = rng.below(100);
    if (choice < 10 || replaced !== null) calls.closeStream();
    if (choice < 55 && this.#cluster.sim.time.nowMs < held.abandonedMs) calls.renew(held.id, at);
    else if (choice < 75) calls.timeToLive(at, held.id);
    else if (choice < 94) calls.write(at, this.#operation(held.id, rng), held.id);
    else if (choice < 97) calls.revoke(at, held.id);
    else calls.list(at);
  }

  /** Returns a random write. The writes cover every way to attach a key to a lease, keep it attached, or detach it. */
  #operation(lease: bigint, rng: Prng): KvOperation {
    const tag = `l${this.#number}.${++this.#writeCount}`;
    const change = (key: string): KvOperation => {
      const prevKv = rng.oneIn(4);
      if (rng.oneIn(6)) return { kind: "delete", key, prevKv };
      const value = rng.oneIn(6) ? null : tag;
      return { kind: "put", key, value, prevKv, lease: rng.pick([lease, lease, lease, lease, 0n, null]) };
    };
    const always = (success: KvOperation[]): Txn => ({ kind: "txn", compares: [], success, failure: [] });
    if (this.#bulksLeft > 0 && rng.oneIn(4)) {
      this.#bulksLeft--;
      const fill = (key: string): Txn =>
        always(Array.from({ length: BULK_KEYS }, (_each, at) => ({ kind: "put", key: key + at, value: tag, lease })));
      return always(KEYS.slice(0, 3).map(fill));
    }
    const key = rng.pick(KEYS);
    if (rng.oneIn(20)) return { kind: "delete", ...prefixed(rng.pick([key, LEASED_PREFIX])) };
    if (!rng.oneIn(3)) return change(key);
    const compares = [{ key, field: "lease", is: rng.pick(["=", "!=", "<", ">"] as const), operand: lease } as const];
    return { kind: "txn", compares, success: KEYS.filter((each) => each <= key).map(change), failure: [change(key)] };
  }

  #grant(at: SimNode, rng: Prng): void {
    const { time } = this.#cluster.sim;
    const own = BigInt(10 * ++this.#grantCount + this.#number);
    const id = rng.pick([0n, own, own, own, -own, -own, LARGEST_ID - own, own - LARGEST_ID, this.#notFoundId]);
    const abandonedMs = time.nowMs + rng.pick([0, 2000, 10_000, 60_000]);
    const next = rng.oneIn(3) ? null : rng.pick(this.#cluster.runningNodes());
    this.#calls.grant(at, id, rng.pick(TTLS_SECONDS), (granted) => {
      if (granted === null) return;
      this.#held = [...this.#held.slice(1 - LEASES_MAX), { id: granted, abandonedMs }];
      if (next === null || next.state !== "up") return;
      this.#calls.closeStream();
      this.#calls.renew(granted, this.#replacedLeader() ?? next);
    });
  }

  /**
   * Returns a deposed leader that still believes it leads, or null. Clients prefer such a member, because its responses
   * are the most likely to be wrong.
   */
  #replacedLeader(): SimNode | null {
    const leader = this.#cluster.leader();
    const replaced =
      this.#cluster.runningNodes().find((node) => node !== leader && node.member.consensus.isLeader) ?? null;
    if (replaced !== null) this.#cluster.sim.coverage.reach("a replaced leader is asked about leases");
    return replaced;
  }
}
