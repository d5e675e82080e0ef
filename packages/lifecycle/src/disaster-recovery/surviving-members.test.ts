import assert from "node:assert/strict";
import { test } from "node:test";
import type { SelfReport } from "@quorate/health";
import type { Timers } from "@quorate/platform";
import { Callers, findSurvivors, type PeerProbes, probeAll } from "./surviving-members.ts";

const MEMBER = { id: 2n, name: "b", peerUrls: ["http://b:2380"], clientUrls: [], isLearner: false };
const HANGING: PeerProbes = {
  isListening: async () => true,
  hangsUp: async () => false,
  members: async () => ({ kind: "unreachable", message: "request timed out" }),
  isWaitingToJoin: async () => false,
  report: async () => null,
};

test("a member that hangs is found, and a machine that waits to join at its address is not", async () => {
  const look = (probes: PeerProbes) => probeAll([MEMBER], 7n, { probes, ownUrls: [] });
  assert.deepEqual(await look(HANGING), [{ member: MEMBER, url: "http://b:2380", report: null }]);
  assert.deepEqual(await look({ ...HANGING, isWaitingToJoin: async () => true }), []);
});

test("only a voter's report of a leader is trusted", async () => {
  const probes = { ...HANGING, report: async () => ({ leader: "1" }) as SelfReport };
  const found = await probeAll([MEMBER, { ...MEMBER, isLearner: true }], 7n, { probes, ownUrls: [] });
  assert.deepEqual(
    found.map(({ report }) => report?.leader),
    ["1", null],
  );
});

test("a member that starts within ten rounds is found", async () => {
  const timers = { after: (_delayMs: number, fire: () => void) => fire() } as unknown as Timers;
  const countIfUpIn = async (round: number): Promise<number> => {
    const probes = { ...HANGING, isListening: async () => --round <= 0 };
    return (await findSurvivors([MEMBER], 7n, { probes, timers, ownUrls: [], callers: { members: [] } })).length;
  };
  assert.deepEqual([await countIfUpIn(10), await countIfUpIn(11)], [1, 0]);
});

test("a caller's peer URLs are kept when its next request names none", () => {
  const callers = new Callers({ clusterId: 0xc1n, isRemoved: () => false });
  const ids = { "x-server-from": "a", "x-etcd-cluster-id": "c1" };
  callers.heard({ ...ids, "x-peerurls": "http://10.0.0.4:2380" });
  callers.heard(ids);
  assert.deepEqual(callers.members[0]?.peerUrls, ["http://10.0.0.4:2380"]);
});
