import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterReport } from "@quorate/health";
import { PeerZones } from "./peer-zones.ts";

test("a peer's zone is kept while the peer is down, and forgotten when it reports none", () => {
  const zones = new PeerZones();
  const after = (report: object | null): object => {
    zones.copyFrom({ askedId: "a", members: [{ id: "b", report }] } as unknown as ClusterReport);
    return zones.report;
  };
  const known = { peerZones: { b: "east" } };
  assert.deepEqual([after({ zone: "east" }), after(null), after({})], [known, known, {}]);
});
