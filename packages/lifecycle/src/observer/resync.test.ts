import assert from "node:assert/strict";
import { test } from "node:test";
import { displacedBy, findReplacement, type ReplacementSearch, resyncPauseMs } from "./resync.ts";

test("a resync keeps the two latest intact directories and the largest, and corruption displaces only corrupt ones", () => {
  const earlier = [5, 90, -1, 7, 1, 2, -2].map((size) => ({ size, isCorrupt: size < 0, sizeBytes: () => size }));
  const sizes = (displaced: typeof earlier): number[] => displaced.map(({ size }) => size);
  assert.deepEqual(sizes(displacedBy("superseded", earlier)), [5, 7]);
  assert.deepEqual(sizes(displacedBy("damaged", earlier)), [-1, -2]);
  assert.deepEqual(displacedBy("superseded", []), []);
});

test("only repeated corruption makes an observer pause, for a minute at most", () => {
  assert.deepEqual(
    [-5, 1000, 299_999, 300_000].map((sinceMs) => resyncPauseMs("damaged", sinceMs)),
    [0, 2000, 60_000, null],
  );
  assert.equal(resyncPauseMs("superseded", 1000), null);
});

const WITH_DATA = { clusterId: "2", hasData: true, client: { members: () => assert.fail("no member list is needed") } };

test("an observer asks only members that it is not connected to, and trusts another CA only if it is connected to none", async () => {
  const search: ReplacementSearch = {
    seeds: ["old", "new"],
    connected: ["old"],
    ...WITH_DATA,
    lineage: null,
    supersession: async (url) => (url === "new" ? { clusterId: "8", by: "rescue", atMs: 0 } : null),
    isOtherCaFound: async () => true,
  };
  assert.deepEqual(await findReplacement(search), {
    clusterId: "8",
    why: "the cluster was rescued at 1970-01-01T00:00:00.000Z",
  });
  assert.equal(await findReplacement({ ...search, connected: ["new"] }), null);
  const alone = { ...search, seeds: ["old"], connected: [] };
  assert.equal((await findReplacement(alone))?.clusterId, null);
  assert.equal(await findReplacement({ ...alone, isOtherCaFound: async () => false }), null);
});

test("an observer of a recovery that has yielded follows the other recovery of the same cluster", async () => {
  const search = (winnerId: string, connected: string[]): ReplacementSearch => ({
    seeds: ["a", "b"],
    connected,
    ...WITH_DATA,
    lineage: { clusterId: "2", replaces: ["1"] },
    supersession: async (_url, clusterId) =>
      clusterId === "1" ? { clusterId: winnerId, by: "restore", atMs: 0 } : null,
    isOtherCaFound: async () => false,
  });
  assert.equal((await findReplacement(search("3", [])))?.clusterId, "3");
  assert.equal(await findReplacement(search("3", ["a"])), null);
  assert.equal(await findReplacement(search("2", [])), null);
});

test("an observer without data follows the only cluster that its seeds lead to", async () => {
  const search = (hasData: boolean, ...clusterIds: bigint[]): ReplacementSearch => ({
    seeds: clusterIds.map(String),
    connected: [],
    clusterId: "2",
    hasData,
    client: { members: async ([url]) => ({ kind: "answered", clusterId: BigInt(url!), members: [] }) },
    lineage: null,
    supersession: async () => null,
    isOtherCaFound: async () => false,
  });
  assert.equal((await findReplacement(search(false, 3n)))?.clusterId, "3");
  assert.equal(await findReplacement(search(true, 3n)), null);
  assert.equal(await findReplacement(search(false, 3n, 2n)), null);
  assert.equal(await findReplacement(search(false, 3n, 4n)), null);
});
