/** A continuous backup goes on while clients fill the memory of its member. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import {
  CompactionRequest,
  CompactionResponse,
  RangeRequest,
  RangeResponse,
  TxnRequest,
  TxnResponse,
} from "@quorate/api/messages";
import type { BackupsReport } from "@quorate/health";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { MAIN, until } from "../harness/processes.ts";
import type { Calls } from "../harness/rpc.ts";
import { ALL_KEYS, keyOf, smallCluster } from "./small-cluster.ts";

const OPTIONS = {
  skip: withoutMemoryCgroups() || (MAIN.endsWith(".ts") && "it needs the build, because stripping types takes memory"),
  timeout: 540_000,
};
const STORED_WITHIN_MS = 120_000;

function longKey(number: number): string {
  return keyOf(number).padEnd(8000, ".");
}

/** Long names make the key index large, and leave the least memory free that is reserved for deletes. */
async function fillWithLongNames(calls: Calls): Promise<never> {
  for (let first = 0; ; first += 100) {
    const success = Array.from({ length: 100 }, (_, i) => ({ requestPut: { key: Buffer.from(longKey(first + i)) } }));
    await calls.unary("etcdserverpb.KV/Txn", TxnRequest, TxnResponse, { success });
  }
}

async function revisionAt(calls: Calls): Promise<number> {
  const request = { ...ALL_KEYS, limit: 1 };
  return (await calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, request)).header!.revision;
}

test(
  "in 256 MiB, a full member stores increments, begins a new chain, and stores a huge delete",
  OPTIONS,
  async (t) => {
    const destination = mkdtempSync(join(tmpdir(), "quorate-test-"));
    const flags = [`--backup-to=${destination}`, "--backup-continuous=1s"];
    const cluster = await smallCluster(t, 256, { names: ["a"], flags });
    t.after(() => rmSync(destination, { recursive: true, force: true }));

    const untilStored = async (revision: number): Promise<void> => {
      const isStored = async (): Promise<boolean> => {
        const { stdout } = await cluster.run("cluster", "status", "-w", "json").catch((degraded) => degraded);
        const backups: BackupsReport | undefined = JSON.parse(stdout).members[0]?.backups;
        assert.equal(backups?.failure?.cause ?? backups?.continuous?.problem, undefined);
        return backups?.continuous?.isWriting === true && backups.continuous.stored!.revision >= revision;
      };
      await until(`revision ${revision} is stored`, isStored, STORED_WITHIN_MS);
      cluster.assertNoneKilled();
    };

    await untilStored(1);
    await assert.rejects(fillWithLongNames(cluster.calls), /database space exceeded/);
    const revision = await revisionAt(cluster.calls);
    await untilStored(revision);

    // After a compaction, the verification has to tell which records still count.
    await cluster.calls.unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, { revision });
    const calls = await cluster.restartOne();
    await untilStored(revision);

    await cluster.run("del", "big/", "--prefix", "--command-timeout=2m");
    await untilStored(await revisionAt(calls));

    const { stdout } = await cluster.run("history", longKey(0), `--from=${destination}`);
    assert.match(stdout, /deleted/);
  },
);
