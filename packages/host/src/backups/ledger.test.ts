/** Clusters that share a destination, each with a real ledger and the real decisions of the catalog. */
import assert from "node:assert/strict";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { type Review, review } from "@quorate/backups/catalog/expiry";
import { type Backup, backupOf } from "@quorate/backups/format/backup-names";
import { parseRetention } from "../config/backups.ts";
import { type Location, locationOf } from "../data-directory/directory-location.ts";
import { Ledger, type LedgerOptions } from "./ledger.ts";

const HOUR_MS = 3_600_000;
const START_MS = Date.UTC(2026, 0, 1);
const HERE: Location = { directory: "inode 1", mount: "boot 1", machine: "db1" };
const REBOOTED: Location = { ...HERE, mount: "boot 2" };

const root = mkdtempSync(join(tmpdir(), "quorate-"));
after(() => rmSync(root, { recursive: true }));

interface Start extends Partial<LedgerOptions> {
  readonly keep?: string;
  /** The member whose files this member starts with. */
  readonly from?: Member;
}

/** A fake member that starts at `startHour`, and whose revision grows with the hour. */
class Member {
  readonly directory = mkdtempSync(join(root, "data-"));
  readonly ledger: Ledger;
  readonly deleted: Backup[] = [];
  kept: Review["kept"] = null;
  readonly #destination: Backup[];
  readonly #startHour: number;
  readonly #keep: string;

  constructor(destination: Backup[], startHour: number, { keep = "3h", from, ...options }: Start = {}) {
    if (from !== undefined) cpSync(from.directory, this.directory, { recursive: true });
    const usual = { dataDirectory: this.directory, clusterId: "c1", location: HERE, isForked: false };
    this.ledger = new Ledger({ ...usual, ...options });
    this.#destination = destination;
    this.#startHour = startHour;
    this.#keep = keep;
  }

  /** Makes a backup at each of these hours, as backup-attempt.ts does. Resolves with the last. */
  async backUp(hours: readonly number[], hasAllReports = true): Promise<Backup> {
    const policy = { everyMs: HOUR_MS, keep: parseRetention(this.#keep) };
    for (const hour of hours) {
      const position = { clusterId: "c1", revision: Math.floor(10 * hour) + 1, nowMs: START_MS + hour * HOUR_MS };
      const expire = (): void => {
        const runningMs = (hour - this.#startHour) * HOUR_MS;
        const { expired, kept } = review(this.#destination, this.ledger.records, position, policy, runningMs);
        for (const backup of expired) this.#destination.splice(this.#destination.indexOf(backup), 1);
        this.deleted.push(...expired);
        this.kept = kept;
      };
      expire();
      const snapshot = { timeMs: position.nowMs, revision: position.revision, clusterId: "c1", sizeBytes: 1 };
      this.#destination.push(await this.ledger.add(snapshot, policy, this.#destination, hasAllReports));
      expire();
    }
    return this.#destination.at(-1)!;
  }
}

const hoursOf = (backups: readonly Backup[]): number[] => backups.map(({ timeMs }) => (timeMs - START_MS) / HOUR_MS);

async function production(keep = "3h"): Promise<{ destination: Backup[]; original: Member; series: string }> {
  const destination: Backup[] = [];
  const original = new Member(destination, 0, { keep });
  const { series } = await original.backUp([0, 1, 2]);
  return { destination, original, series };
}

test("a restart continues the series, and a shorter --backup-keep applies immediately", async () => {
  const { destination, original, series } = await production();
  const restarted = new Member(destination, 3, { from: original, keep: "1h" });
  assert.equal((await restarted.backUp([3])).series, series);
  assert.deepEqual([hoursOf(destination), restarted.kept], [[3], null]);
});

const CLONES: Readonly<Record<string, (from: Member) => Start>> = {
  "with the same flags": () => ({}),
  "from a copy of the files": (from) => ({ from, location: { ...HERE, directory: "inode 2" } }),
  "from a disk image, under another host name": (from) => ({ from, location: { ...REBOOTED, machine: "test1" } }),
  "with --force-new-cluster": (from) => ({ from, isForked: true }),
};
for (const [how, start] of Object.entries(CLONES)) {
  test(`a clone ${how} deletes only its own backups, even while the original is down`, async () => {
    const { destination, original, series } = await production();
    const clone = new Member(destination, 3, { ...start(original), keep: "1h" });
    assert.notEqual((await clone.backUp([3, 4, 5, 900])).series, series);
    assert.deepEqual(hoursOf(destination), [0, 1, 2, 900]);
    assert.deepEqual(clone.kept, { count: 3, sizeBytes: 3, isShared: false });
  });
}

test("a clone that is indistinguishable from a reboot deletes none of the original's backups, and the original is unaffected", async () => {
  const { destination, original, series } = await production();
  const clone = new Member(destination, 2.5, { from: original, location: REBOOTED, keep: "1h" });
  for (let hour = 3; hour < 9; hour++) {
    assert.notEqual((await clone.backUp([hour - 0.5])).series, series);
    await original.backUp([hour]);
  }
  assert.deepEqual(hoursOf(clone.deleted), [2.5, 3.5, 4.5, 5.5, 6.5]);
  assert.deepEqual(hoursOf(original.deleted), [0, 1, 2, 3, 4, 5]);
  assert.deepEqual([clone.kept?.isShared, original.kept?.isShared], [true, true]);
});

test("two members booted from one disk image both keep the earlier backups", async () => {
  const { destination, original } = await production();
  const twins = [0, 1].map(() => new Member(destination, 3, { from: original, location: REBOOTED }));
  for (let hour = 3; hour < 9; hour++) for (const twin of twins) await twin.backUp([hour]);
  assert.deepEqual(hoursOf(destination), [0, 1, 2, 6, 6, 7, 7, 8, 8]);
  assert.equal(new Set(destination.map(({ series }) => series)).size, 3);
});

test("after a reboot earlier backups expire once two intervals have passed, by the settings that they were written under", async () => {
  const { destination, original } = await production("6h");
  const rebooted = new Member(destination, 3, { from: original, location: REBOOTED, keep: "1h" });
  await rebooted.backUp([3, 4, 5]);
  assert.deepEqual([hoursOf(destination), rebooted.kept?.count], [[0, 1, 2, 5], 3]);
  const again = new Member(destination, 6, { from: rebooted, location: REBOOTED, keep: "6h" });
  await again.backUp([6, 7, 8]);
  assert.deepEqual(hoursOf(again.deleted), []);
  await again.backUp([9, 10]);
  assert.deepEqual([hoursOf(destination), again.kept], [[5, 6, 7, 8, 9, 10], null]);
});

test("a member that kept running confirms the records of one that was rebooted or moved", async () => {
  for (const location of [REBOOTED, { ...HERE, directory: "inode 2" }]) {
    const { destination, original, series } = await production();
    const member = new Member(destination, 3, { from: original, location, keep: "1h" });
    assert.ok(member.ledger.learn(JSON.parse(JSON.stringify(original.ledger.records))));
    assert.equal((await member.backUp([3])).series, series);
    assert.deepEqual(hoursOf(destination), [3]);
  }
});

test("a clone that includes the machine's memory starts a new series when it sees a backup that it did not make", async () => {
  const { destination, original, series } = await production();
  const clone = new Member(destination, 0, { from: original, keep: "1h" });
  await original.backUp([3]);
  assert.notEqual((await clone.backUp([3.5, 4.5])).series, series);
  assert.deepEqual(hoursOf(clone.deleted), [3.5]);
});

test("the last backup of a member that has gone down without reporting it expires like the others", async () => {
  const { destination, original } = await production();
  const other = new Member(destination, 0, { keep: "1h" });
  other.ledger.learn(original.ledger.records);
  await original.backUp([3]);
  await other.backUp([4], false);
  assert.deepEqual(hoursOf(destination), [4]);
});

test("backups of an earlier release are kept and counted", async () => {
  const destination = [backupOf("quorate-20251201T000000Z-rev1-c1.db", 7)!];
  const member = new Member(destination, 0, { keep: "1h" });
  await member.backUp([0, 1]);
  assert.deepEqual([destination.length, member.kept], [2, { count: 1, sizeBytes: 7, isShared: false }]);
});

test("a truncated ledger, another cluster's ledger and a malformed report all yield no records", async () => {
  const { original } = await production();
  assert.deepEqual(new Member([], 0, { from: original, clusterId: "c2" }).ledger.records, []);
  const [record] = original.ledger.records;
  const broken = Object.keys(record!).flatMap((key) =>
    [null, "x", -1, {}].map((value) => ({ ...record, [key]: value })),
  );
  const { ledger } = new Member([], 0);
  for (const reported of [undefined, null, 7, [null], broken]) assert.equal(ledger.learn(reported), false);
  const path = join(original.directory, "backup-ledger");
  writeFileSync(path, readFileSync(path).subarray(0, -9));
  assert.deepEqual(new Member([], 0, { from: original }).ledger.records, []);
});

test("a copy of a data directory has a different location, whatever attributes the copy preserves", () => {
  mkdirSync(join(root, "a/member"), { recursive: true });
  cpSync(join(root, "a"), join(root, "b"), { recursive: true, preserveTimestamps: true });
  assert.notEqual(locationOf(join(root, "a")).directory, locationOf(join(root, "b")).directory);
});

test("increments reach back over the first span, and a backup that is kept longer loses them", () => {
  const policy = { everyMs: HOUR_MS, keep: parseRetention("2h,2d") };
  const listed = [22, 23, 24, 25, 26, 27].map((hour): Backup => {
    const [timeMs, link] = [START_MS + hour * HOUR_MS, { chain: "aaaaaaaa", sequence: hour }];
    return { name: `${hour}`, timeMs, revision: hour, series: "s", clusterId: "c1", sizeBytes: 0, link };
  });
  const nowMs = listed.at(-1)!.timeMs;
  const records = [{ id: "s", lastTimeMs: nowMs, lastRevision: 27, isInherited: false, ...policy }];
  const { expired, released } = review(listed, records, { clusterId: "c1", revision: 27, nowMs }, policy, 0);
  assert.deepEqual(
    [released, expired].map((backups) => backups.map(({ name }) => name).join()),
    ["22,23,24", "22,24"],
  );
});
