import assert from "node:assert/strict";
import { test } from "node:test";
import type { SeenObserver, SelfReport } from "@quorate/health";
import type { MemberStatus } from "./status-report.ts";
import { tablesOf } from "./status-tables.ts";

/** Returns the lines below the member table, for a leader whose observers were last heard from this long ago. */
function linesFor(silencesMs: readonly number[]): string[] {
  const listed = silencesMs.map((silentMs, i): SeenObserver => {
    const state = { source: "a", appliedIndex: 90, entriesBehind: 0, behindMs: 0, isFetching: false, unreached: [] };
    return { id: `b${i}`, name: `o${i}`, clientUrls: [], version: "1.0.0", line: "open", silentMs, ...state };
  });
  const observers = { connectedCount: listed.length, listed };
  const report = { id: "a", leader: "a", committedIndex: 100, databaseBytes: 0, followers: [], observers };
  const member = {
    id: "a",
    name: "m1",
    endpoint: "",
    release: "",
    clientUrls: [],
    errors: [],
    report,
  } as unknown as MemberStatus;
  const cluster = { clusterId: "c", askedId: "a", revision: 1, members: [member], alarms: [] };
  return tablesOf({ ...cluster, later: cluster })
    .slice(2)
    .flatMap((text) => text.split("\n"))
    .filter((line) => !line.startsWith("+"));
}

test("a cluster without observers has no second table", () => {
  assert.deepEqual(linesFor([]), []);
});

test("with many observers, only unhealthy ones have rows, and a summary line counts all", () => {
  assert.deepEqual(linesFor([...Array<number>(40).fill(0), 5000]), [
    "| OBSERVER | ID  | ENDPOINT | VERSION | FOLLOWS | APPLIED | LAG | STATE  |",
    "| o40      | b40 |          | 1.0.0   |         | 90      | 10  | silent |",
    "41 observers (up to date: 40, silent: 1); m1 feeds 40. -w json lists all.",
    "",
  ]);
});

/** Returns the cells, by column name, of a member whose report has these fields. */
function cellsFor(fields: Partial<SelfReport> | null, peer?: Partial<SelfReport>): Record<string, string> {
  const base = { id: "a", leader: "a", databaseBytes: 0, databaseBytesInUse: 0, followers: [] };
  const report = fields && { ...base, ...fields };
  const member = {
    id: "a",
    name: "m1",
    endpoint: "",
    release: "",
    clientUrls: [],
    errors: [],
    report,
  } as unknown as MemberStatus;
  const peers = peer ? [{ ...member, id: "b", report: { ...base, ...peer } } as MemberStatus] : [];
  const cluster = { clusterId: "c", askedId: "a", revision: 1, members: [member, ...peers], alarms: [] };
  const [, head, , row] = tablesOf({ ...cluster, later: cluster })[0]!.split("\n");
  const [columns, cells] = [head!, row!].map((line) => line.split("|").map((cell) => cell.trim()));
  assert.equal(cells!.length, columns!.length);
  return Object.fromEntries(columns!.map((column, i) => [column, cells![i]!]));
}

test("ZONE and PRIORITY are shown only when they are set", () => {
  const shown = (fields: Partial<SelfReport>) => [cellsFor(fields).ZONE, cellsFor(fields).PRIORITY];
  assert.deepEqual(shown({}), [undefined, undefined]);
  assert.deepEqual(shown({ zone: "east" }), ["east", undefined]);
  assert.deepEqual(shown({ zone: "east", leaderPriority: 7 }), ["east", "7"]);
});

test("an unreachable member has the zone that a peer remembers, and no priority", () => {
  const { ZONE, PRIORITY } = cellsFor(null, { id: "b", leaderPriority: 1, peerZones: { a: "east" } });
  assert.deepEqual([ZONE, PRIORITY], ["east", ""]);
});

test("QUOTA USED is the share of the limit at which the member rejects writes", () => {
  const space = { liveBytes: 0, quotaBytes: 1000, historyBytes: 0, historyLimitBytes: 1000, compactsForSpace: false };
  const cases: [Partial<SelfReport> | null, string][] = [
    [{ space, databaseBytes: 20, databaseBytesInUse: 20 }, "0 %"],
    [{ space: { ...space, liveBytes: 999, historyBytes: 100 } }, "99 %"],
    [{ space: { ...space, liveBytes: 100, historyBytes: 850 } }, "85 %"],
    [{ space: { ...space, liveBytes: 100, historyBytes: 850, compactsForSpace: true } }, "10 %"],
    [{ quotaBytes: 1000, databaseBytes: 900, databaseBytesInUse: 100 }, "90 %"],
    [{ quotaBytes: 0, databaseBytes: 900 }, ""],
    [null, ""],
  ];
  for (const [fields, expected] of cases) assert.equal(cellsFor(fields)["QUOTA USED"], expected);
});

test("RECLAIMABLE is what a defragmentation would free", () => {
  assert.equal(cellsFor({ databaseBytes: 900, databaseBytesInUse: 100 }).RECLAIMABLE, "800 B");
  assert.equal(cellsFor({ databaseBytes: 900, databaseBytesInUse: 900 }).RECLAIMABLE, "0 B");
});
