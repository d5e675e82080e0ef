import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "@quorate/membership";
import { silentLog } from "@quorate/platform";
import { observeCluster, type Search } from "./discovery.ts";
import { joinAsLearner, type MembersApi } from "./learner.ts";

const OWN_URL = "http://10.0.0.9:2380";
const configWith = (url = OWN_URL) => ({
  name: "o",
  advertisePeerUrls: [url],
  electionTicks: 10,
  heartbeatMs: 100,
  initialClusterToken: "",
  maxLearners: 1,
  isLoopback: (each: string) => each.includes("localhost"),
});

/** Creates a member whose name selects its behavior: "quorate", "etcd" or "down". */
function member(name: string): Member {
  return {
    id: BigInt(name.length),
    name,
    peerUrls: [`http://${name}:2380`],
    clientUrls: [`http://${name}:2379`],
    isLearner: false,
  };
}

function learner(name: string, url = OWN_URL): Member {
  return { id: 99n, name, peerUrls: [url], clientUrls: [], isLearner: true };
}

/** "observer", "learner", or what it waits for. */
async function outcomeAmong(members: readonly Member[], cluster: string | null = "3.7.0"): Promise<string> {
  const down = { kind: "unreachable", message: "down does not answer" } as const;
  const client: Search["client"] = {
    members: async () => ({ kind: "answered", clusterId: 7n, members }),
    version: async () => ({ kind: "answered", cluster }),
    downgradeEnabled: async () => ({ kind: "answered", isEnabled: false }),
    feedsObservers: async ([url]) =>
      url!.includes("down") ? down : { kind: url!.includes("quorate") ? "feeds" : "does not feed" },
  };
  const becomeLearner = async (): Promise<string> => "learner";
  const outcome = await observeCluster({
    config: configWith(),
    mayBeLearner: true,
    newId: () => 5n,
    seeds: ["x"],
    clusterId: "",
    client,
    log: silentLog,
    becomeLearner,
  });
  return typeof outcome === "string" ? outcome : outcome.kind;
}

test("an observer becomes a learner only if no member serves observers, or a learner was added for it", async () => {
  assert.equal(await outcomeAmong([member("etcd"), member("down"), member("quorate")]), "observer");
  assert.equal(await outcomeAmong([member("etcd")]), "learner");
  assert.match(await outcomeAmong([member("etcd"), member("down")]), /^waiting .*: down does not answer$/);
  assert.equal(await outcomeAmong([member("quorate"), member("down"), learner("")]), "learner");
  assert.equal(await outcomeAmong([member("quorate"), learner("another")]), "observer");
});

test("an observer waits for the cluster version, and is rejected if that is above its own", async () => {
  assert.match(await outcomeAmong([member("quorate")], null), /elect their first leader/);
  await assert.rejects(outcomeAmong([member("quorate")], "3.9.0"), { advice: /version is 3\.9\.0/ });
});

test("a learner is reused, replaced or added, but never at an address that the leader cannot reach", async () => {
  const steps: string[] = [];
  const api: MembersApi = {
    remove: async (id) => void steps.push(`remove ${id}`),
    addLearner: async (urls) => ({ id: BigInt(steps.push(`add ${urls}`)), members: [] }),
  };
  const among = async (more: readonly Member[], config = configWith()) => {
    const outcome = await joinAsLearner(config, { clusterId: 7n, members: [member("etcd"), ...more] }, api, silentLog);
    return typeof outcome === "string" ? outcome : outcome.memberId;
  };
  assert.equal(await among([learner("")]), 99n);
  assert.match(String(await among([learner("another", "http://x:1")])), /has 1 and --max-learners is 1/);
  await assert.rejects(among([{ ...learner("voter"), isLearner: false }]), /the member voter has http:\/\/10\.0\.0\.9/);
  await assert.rejects(among([], configWith("http://localhost:2380")), /cannot reach/);
  assert.deepEqual(steps, []);
  assert.equal(await among([learner("o")]), 2n);
  assert.deepEqual(steps, ["remove 99", `add ${OWN_URL}`]);
});
