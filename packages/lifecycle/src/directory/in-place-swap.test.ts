import assert from "node:assert/strict";
import { posix } from "node:path";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { SeededRandom } from "@quorate/platform/simulated";
import { SimDisk } from "@quorate/wal/testing";
import type { Files } from "./file-operations.ts";
import { layoutProblem, quarantineDirectoryOf } from "./in-place-swap.ts";
import type { MemberPaths } from "./layout.ts";
import { adopt, quarantine, stagedIn } from "./staging.ts";

const MEMBER = "/data/member";
const WAL = `${MEMBER}/wal`;
const LAYOUTS: readonly (readonly [mounted: readonly string[], walDirectory: string])[] = [
  [[MEMBER], WAL],
  [[WAL], WAL],
  [[MEMBER, WAL], WAL],
  [[MEMBER], "/log"],
  [[MEMBER], `${MEMBER}/log`],
];

/**
 * Creates a machine with a member, and a staged directory if `isStaged`. Each file's text names its owner. No rename
 * may leave a volume or move a mount point.
 */
function machine(mounted: readonly string[], walDirectory: string, isStaged: boolean, seed = 1) {
  const disk = new SimDisk({ random: new SeededRandom(seed) });
  const volumeOf = (path: string) => mounted.findLast((each) => path.startsWith(`${each}/`));
  const rename = disk.rename.bind(disk);
  disk.rename = (from, to) => {
    assert.ok(volumeOf(from) === volumeOf(to) && !mounted.some((each) => `${each}/`.startsWith(`${from}/`)), from);
    rename(from, to);
  };
  const write = (path: string, bytes: Uint8Array): void => {
    const file = disk.open(path, disk.exists(path) ? "write" : "create");
    file.write(bytes, 0, bytes.length, 0);
    file.sync();
    file.close();
  };
  const isDirectory = (path: string): boolean => disk.exists(path) && !disk.paths().includes(path);
  const files: Files = {
    disk,
    clock: { monotonicMs: () => 0, wallMs: () => 0 },
    log: silentLog,
    isLockName: (name) => name === "lock",
    copyFile: (from, to) => write(to, disk.contents(from)),
    mounts: { kindOf: (path) => (mounted.includes(path) ? "mount" : null), isDirectory },
    makeDurably(directory) {
      if (directory === "/") return;
      files.makeDurably(posix.dirname(directory));
      if (!disk.exists(directory)) disk.makeDirectory(directory);
      disk.syncDirectory(posix.dirname(directory));
    },
    removeAll(path) {
      if (isDirectory(path)) for (const name of disk.readDirectory(path)) files.removeAll(`${path}/${name}`);
      if (disk.exists(path)) disk.remove(path);
    },
  };
  const contents = {
    old: [`${MEMBER}/db/data`, `${MEMBER}/superseded`, `${walDirectory}/1.wal`, `${walDirectory}/2.wal`],
    new: isStaged ? ["/data/member.restored/db/data", "/data/member.restored/wal/1.wal"] : [],
  };
  for (const [whose, names] of Object.entries(contents)) {
    for (const path of names) {
      files.makeDurably(posix.dirname(path));
      write(path, Buffer.from(whose));
      disk.syncDirectory(posix.dirname(path));
    }
  }
  const paths: MemberPaths = { dataDirectory: "/data", walDirectory };
  const listing = (directory: string): string[] =>
    disk
      .paths()
      .filter(
        (path) =>
          path.startsWith(`${directory}/`) && !/^\/(aside|swap\.unfinished)\//.test(path.slice(directory.length)),
      )
      .map((path) => `${path.slice(directory.length + 1)} ${Buffer.from(disk.contents(path))}`)
      .sort();
  return { disk, files, paths, listing };
}

/** Performs the startup steps for a superseded member. */
function start({ disk, files, paths }: ReturnType<typeof machine>): void {
  for (let kind = stagedIn("/data", disk); kind !== null; kind = stagedIn("/data", disk)) adopt(paths, kind, files);
  if (disk.exists(`${MEMBER}/superseded`)) quarantine(paths, "superseded", files);
}

for (const [mounted, walDirectory] of LAYOUTS) {
  for (const isStaged of [true, false]) {
    const what = `${isStaged ? "replaced" : "quarantined"} with volumes at ${mounted.join(" and ")}, and its WAL in ${walDirectory}`;
    test(`after a crash at any step, a member is ${what}`, () => {
      for (let count = 0, isDone = false; !isDone; count++) {
        const at = machine(mounted, walDirectory, isStaged, count + 1);
        const { disk, files, listing } = at;
        let left = count >> 1;
        disk.onCall = (call) => (call === "read" || call === "readDirectory" || left-- > 0 ? null : new Error("crash"));
        try {
          start(at);
          isDone = true;
        } catch (error) {
          if ((error as Error).message !== "crash") throw error;
        }
        disk.onCall = null;
        if (count % 2 === 0) disk.crash();
        else disk.kill();
        start(at);
        // Opening the member does this.
        for (const directory of ["/data", MEMBER]) disk.syncDirectory(directory);
        disk.crash();

        assert.equal(stagedIn("/data", disk), null);
        const wal = isStaged ? ["1.wal new"] : [];
        assert.deepEqual(listing(walDirectory), wal, `step ${count}`);
        const rest = listing(MEMBER).filter((line) => !/^(wal|log)\//.test(line));
        assert.deepEqual(rest, isStaged ? ["db/data new"] : [], `step ${count}`);
        const old = listing(quarantineDirectoryOf("/data", files)).filter((line) => line.endsWith(" old"));
        assert.equal(new Set(old.map((line) => line.split("/")[0])).size, 1);
        assert.deepEqual(
          old.map((line) => line.replace(/^[^/]+\/member\/| old$/g, "")),
          ["db/data", "superseded", "wal/1.wal", "wal/2.wal"],
          `step ${count}`,
        );
      }
    });
  }
}

test("a segment whose removal was not synced does not come back in the middle of a swap", () => {
  for (let seed = 1; seed <= 8; seed++) {
    const at = machine([WAL], WAL, false, seed);
    at.disk.remove(`${WAL}/1.wal`);
    at.disk.onCall = (call, path) => (call === "rename" && path === `${MEMBER}/db` ? new Error("crash") : null);
    assert.throws(() => start(at), /crash/);
    at.disk.onCall = null;
    at.disk.crash();
    start(at);
    assert.deepEqual(at.listing(WAL), []);
  }
});

test("a mount point that would have to move is named, and the member stays as it was", () => {
  const at = machine([MEMBER, `${MEMBER}/db`], WAL, false);
  const before = at.listing(MEMBER);
  assert.match(layoutProblem(at.paths, at.files)!, /^\/data\/member\/db is a mount point/);
  assert.throws(() => start(at), /is a mount point/);
  assert.deepEqual(at.listing(MEMBER), before);
});
