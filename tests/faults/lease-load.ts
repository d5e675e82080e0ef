/**
 * A workload of locks and leases, with two clients at each member. They stay at their member when it fails.
 *
 * - One takes a lock, reads a counter, and writes the next number if it still has its lock key. Two holders at once, a
 *   stale read or a lost write would repeat a number.
 * - One renews a lease, and reads the lease's key at the next member. The key must exist for a TTL after each
 *   acknowledged renewal was sent. A deposed leader that still renews leases would violate that.
 */
import assert from "node:assert/strict";
import { CompareTarget } from "@quorate/api";
import {
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseRevokeRequest,
  LeaseRevokeResponse,
  LockRequest,
  LockResponse,
  TxnRequest,
  TxnResponse,
} from "@quorate/api/messages";
import { type CallOptions, RpcError } from "@quorate/rpc";
import type { Cluster } from "../harness/cluster.ts";
import { sleep, until } from "../harness/processes.ts";
import { type Calls, throughElections } from "../harness/rpc.ts";

const TTL_SECONDS = 1;
const DEADLINE_MS = 500;
/** How long a client waits between two steps. A holder waits too, so that most faults find the lock taken. */
const PAUSE_MS = 150;
const LEASE = "etcdserverpb.Lease";

let loadCount = 0;

export class LeaseLoad {
  readonly #cluster: Cluster;
  readonly #prefix = `leases${loadCount++}/`;
  readonly #counter = `${this.#prefix}counter`;
  /** The acknowledged writes of the counter. */
  readonly #increments: { readonly revision: number; readonly count: number }[] = [];
  readonly #violations: string[] = [];
  readonly #running: Promise<void>[];
  #renewalCount = 0;
  #isStopped = false;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#running = cluster.members.flatMap(({ calls }, i, all) => [
      this.#repeat(() => this.#increment(calls)),
      this.#repeat(() => this.#holdLease(calls, all[(i + 1) % all.length]!.calls)),
    ]);
    cluster.attach(this);
  }

  /** Waits until the lock is used again. If its holder is at a failed member, that needs the expiry of its lease. */
  async untilLocked(): Promise<void> {
    const before = this.#increments.length;
    await until("a client gets the lock", () => this.#increments.length > before);
  }

  abandon(): void {
    this.#isStopped = true;
  }

  /** Stops the clients, and checks what they saw. All members must be running. */
  async verify(): Promise<void> {
    await until("there are increments and renewals", () => this.#increments.length > 1 && this.#renewalCount > 0);
    this.#isStopped = true;
    await Promise.all(this.#running);
    assert.deepEqual(this.#violations, []);
    let last = 0;
    for (const { revision, count } of this.#increments.toSorted((a, b) => a.revision - b.revision)) {
      assert.ok(count > last, `the lock's holder at revision ${revision} wrote ${count} after ${last}`);
      last = count;
    }
    for (const { name, calls } of this.#cluster.members) {
      const stored = await throughElections(`${name} reads the counter`, (options) =>
        calls.get(this.#counter, options),
      );
      assert.ok(Number(stored) >= last, `${name} has the count ${stored}, but ${last} was acknowledged`);
    }
  }

  async #repeat(work: () => Promise<void>): Promise<void> {
    while (!this.#isStopped) {
      await work().catch(ignoreRpcError);
      await sleep(PAUSE_MS);
    }
  }

  async #increment(calls: Calls): Promise<void> {
    const lease = await grant(calls);
    try {
      const request = { name: Buffer.from(`${this.#prefix}lock`), lease };
      const { key } = await calls.unary("v3lockpb.Lock/Lock", LockRequest, LockResponse, request, soon());
      const count = Number((await calls.get(this.#counter, soon())) ?? 0) + 1;
      await sleep(PAUSE_MS);
      const txn = {
        compare: [{ key, target: CompareTarget.LEASE, lease }],
        success: [{ requestPut: { key: Buffer.from(this.#counter), value: Buffer.from(`${count}`) } }],
      };
      const { header, succeeded } = await calls.unary("etcdserverpb.KV/Txn", TxnRequest, TxnResponse, txn, soon());
      if (succeeded) this.#increments.push({ revision: header!.revision, count });
    } finally {
      await calls.unary(`${LEASE}/LeaseRevoke`, LeaseRevokeRequest, LeaseRevokeResponse, { ID: lease }, soon());
    }
  }

  /** Renews one lease until `reader` finds that its key is gone. */
  async #holdLease(holder: Calls, reader: Calls): Promise<void> {
    let renewedMs = performance.now();
    const ID = await grant(holder);
    const key = `${this.#prefix}held/${ID}`;
    await holder.put(key, "", { lease: ID, ...soon() });
    while ((await reader.get(key, soon()).catch(ignoreRpcError)) !== undefined) {
      await sleep(PAUSE_MS);
      if (this.#isStopped) return;
      const sentMs = performance.now();
      const response = await holder
        .unary(`${LEASE}/LeaseKeepAlive`, LeaseKeepAliveRequest, LeaseKeepAliveResponse, { ID }, soon())
        .catch(ignoreRpcError);
      if (response === null || response.TTL <= 0) continue;
      renewedMs = sentMs;
      this.#renewalCount++;
    }
    const ageMs = Math.ceil(performance.now() - renewedMs);
    if (ageMs < TTL_SECONDS * 1000) this.#violations.push(`${key} was gone ${ageMs} ms after a renewal`);
  }
}

async function grant(calls: Calls): Promise<bigint> {
  const request = { TTL: TTL_SECONDS };
  return (await calls.unary(`${LEASE}/LeaseGrant`, LeaseGrantRequest, LeaseGrantResponse, request, soon())).ID;
}

function soon(): CallOptions {
  return { deadlineMs: performance.now() + DEADLINE_MS };
}

function ignoreRpcError(error: unknown): null {
  if (!(error instanceof RpcError)) throw error;
  return null;
}
