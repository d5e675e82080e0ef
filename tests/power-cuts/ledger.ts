/**
 * Writes keys that are never overwritten, and remembers those that were acknowledged. Unlike the workload of the fault
 * tests, it needs no history, which a compaction, a restore and a rescue drop.
 */
import assert from "node:assert/strict";
import { RangeRequest, RangeResponse } from "@quorate/api/messages";
import { RpcError } from "@quorate/rpc";
import type { ClusterMember } from "../harness/cluster.ts";
import { sleep } from "../harness/processes.ts";
import { throughElections } from "../harness/rpc.ts";

const RANGE = { key: Buffer.from("ledger/"), rangeEnd: Buffer.from("ledger0") };
const PAUSE_MS = 10;

let keyCount = 0;

export class Ledger {
  readonly #acknowledged: string[] = [];

  get size(): number {
    return this.#acknowledged.length;
  }

  async write({ calls }: ClusterMember, count = 20): Promise<void> {
    const keys = Array.from({ length: count }, newKey);
    const put = (key: string) => throughElections(`${key} is written`, (options) => calls.put(key, key, options));
    await Promise.all(keys.map(put));
    this.#acknowledged.push(...keys);
  }

  /** Writes one key after another until the member has exited. */
  async keepWriting(member: ClusterMember): Promise<void> {
    while (!member.hasExited) {
      const key = newKey();
      try {
        await member.calls.put(key, key);
        this.#acknowledged.push(key);
      } catch (error) {
        if (!(error instanceof RpcError)) throw error;
      }
      await sleep(PAUSE_MS);
    }
  }

  /** Returns the acknowledged keys that a linearizable read at the member does not find with their values. */
  async missingAt({ name, calls }: ClusterMember): Promise<string[]> {
    const { kvs } = await throughElections(`${name} serves a read`, (options) =>
      calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, RANGE, options),
    );
    const found = new Map(kvs.map(({ key, value }) => [Buffer.from(key).toString(), Buffer.from(value).toString()]));
    return this.#acknowledged.filter((key) => found.get(key) !== key);
  }

  async verify(...members: ClusterMember[]): Promise<void> {
    assert.notEqual(this.#acknowledged.length, 0);
    for (const member of members) {
      const missing = await this.missingAt(member);
      assert.equal(
        missing.length,
        0,
        `${member.name} lacks ${missing.length} acknowledged writes, first ${missing[0]}`,
      );
    }
  }
}

function newKey(): string {
  return `ledger/${keyCount++}`;
}
