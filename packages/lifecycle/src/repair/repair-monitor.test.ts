import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "@quorate/member";
import { silentLog } from "@quorate/platform";
import { SimDisk } from "@quorate/wal/testing";
import { writeMarker } from "../directory/markers.ts";
import { RepairMonitor, recallCorruption } from "./repair-monitor.ts";

/** Member 1 of three voters, with a corrupt database. The others offer theirs. */
function scene() {
  const facts = { nowMs: 0, corruption: { text: "corrupt" as string | null }, connected: [2n, 3n], asked: 0, stops: 0 };
  const voters = () => [{ id: 1n }, { id: 2n }, { id: 3n }];
  const member = {
    id: 1n,
    options: { clock: { monotonicMs: () => facts.nowMs } },
    network: { activeSinceMs: (id: bigint) => (facts.connected.includes(id) ? 0 : null) },
    state: { corruption: facts.corruption, membership: { members: voters, voters }, backend: { flushedIndex: 7 } },
  } as unknown as Member;
  const monitor = new RepairMonitor({
    member,
    askForOffer: async () => {
      facts.asked++;
      return { kind: "offered" };
    },
    offered: () => facts.stops++,
  });
  return { facts, monitor };
}

test("a member stops for a repair only after its backoff", async () => {
  const { facts, monitor } = scene();
  monitor.backOff(5000);
  facts.nowMs = 4999;
  await monitor.check();
  assert.equal(facts.asked, 0);
  facts.nowMs = 5000;
  await monitor.check();
  assert.equal(facts.stops, 1);
});

test("a member keeps serving while the connected voters have no quorum without it", async () => {
  const { facts, monitor } = scene();
  facts.connected = [2n];
  await monitor.check();
  assert.deepEqual([facts.asked, facts.stops], [2, 0]);
});

test("a member runs one check at a time, and keeps serving if its database was replaced meanwhile", async () => {
  const { facts, monitor } = scene();
  const checks = [monitor.check(), monitor.check()];
  facts.corruption.text = null;
  await Promise.all(checks);
  assert.deepEqual([facts.asked, facts.stops], [2, 0]);
});

test("corruption is recalled and checked again only if an earlier run has left its marker", () => {
  const disk = new SimDisk({ random: { below: () => 0 } });
  for (const path of ["/data", "/data/member"]) disk.makeDirectory(path);
  const told: unknown[] = [];
  const state = {
    corruption: { recall: (text: string) => told.push(text) },
    recheckCorruption: () => told.push("recheck"),
  };
  const recall = (): string | null => recallCorruption({ state } as unknown as Member, "/data", disk);
  assert.deepEqual([recall(), told], [null, []]);
  writeMarker("/data", "corrupt", "a bad block", { disk, log: silentLog });
  assert.deepEqual([recall(), told], ["a bad block", ["a bad block", "recheck"]]);
});
