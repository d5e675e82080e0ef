import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryWitnessStore } from "../testing/memory-witness-store.ts";
import type { Probe, ProbeResult, TestVersion } from "./probe-protocol.ts";
import { checkStorage, type Prober } from "./storage-check.ts";

test("one slow race does not hide a fault that only the concurrent writes of one voter reveal", async () => {
  let version: TestVersion = { sequence: 0, writer: 0 };
  let hasBeenSlow = false;
  // The voters are too far apart for their writes to overlap.
  const respond = async (probe: Probe): Promise<ProbeResult> => {
    if (probe.kind !== "swap") return { kind: "read", version };
    const { expected, writers } = probe;
    if (expected.sequence !== version.sequence) return { kind: "swap", winners: [], tookMs: 1 };
    version = { sequence: version.sequence + 1, writer: writers[0]! };
    if (hasBeenSlow || writers.length === 1) return { kind: "swap", winners: writers, tookMs: 1 };
    hasBeenSlow = true;
    return { kind: "swap", winners: [version.writer], tookMs: 3000 };
  };
  const checked = checkStorage({
    location: "/share",
    store: memoryWitnessStore(new Map(), async () => {}),
    identity: { clusterId: 1n, witnessId: 1n },
    voters: ["a", "b"].map((name) => ({ name, probe: respond as Prober["probe"] })),
    ownName: "a",
    electionMs: 1000,
  });
  await assert.rejects(checked, /2 competing writes all succeeded/);
});
