/** A file that records identity or unmerged writes, and cannot be read, is not taken for an empty one. */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readlinkSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { after, test } from "node:test";
import type { UnmergedWrites } from "@quorate/health";
import { configOf } from "@quorate/host/config/config";
import { readObserverState } from "@quorate/host/data-directory/observer-state-file";
import type { Platform } from "@quorate/member";
import { silentLog } from "@quorate/platform";
import { cancelRescueIfObsolete } from "./obsolete-rescue-check.ts";
import { UnmergedWritesFile } from "./unmerged-writes-file.ts";

const root = mkdtempSync(`${tmpdir()}/quorate-unreadable-`);
after(() => rmSync(root, { recursive: true }));

/** Not even root can read a symbolic link to itself. */
function makeUnreadable(path: string): void {
  symlinkSync(path, path);
}

function recordOf(clusterId: string): UnmergedWrites {
  return {
    clusterId,
    peerUrl: `http://${clusterId}:2380`,
    revision: 9,
    lastEntry: { term: 1, index: 9 },
    upTo: { term: 1, index: 5 },
    rescue: { shared: 5, rescued: 5, first: 6, sharedAuthVersion: 1 },
  };
}

test("unreadable records of unmerged writes are not overwritten, and return when they can be read", () => {
  const path = `${root}/unmerged.json`;
  new UnmergedWritesFile(root, silentLog).add(recordOf("a"));
  renameSync(path, `${path}.kept`);
  makeUnreadable(path);

  const file = new UnmergedWritesFile(root, silentLog);
  file.add(recordOf("b"));
  assert.equal(readlinkSync(path), path);

  renameSync(`${path}.kept`, path);
  file.add(recordOf("c"));
  const { records } = new UnmergedWritesFile(root, silentLog);
  assert.deepEqual(records.map(({ clusterId }) => clusterId).sort(), ["a", "b", "c"]);
});

test("malformed records are reported until their repair, and then read without an update", () => {
  const directory = mkdtempSync(`${root}/malformed-`);
  for (const text of ["", "null", "{}", "[{}]"]) {
    writeFileSync(`${directory}/unmerged.json`, text);
    const file = new UnmergedWritesFile(directory, silentLog);
    file.add(recordOf("b"));
    file.retryReads();
    assert.equal(file.unreadableFiles[0]?.problem, "it is malformed");

    writeFileSync(`${directory}/unmerged.json`, JSON.stringify([recordOf("a")]));
    file.retryReads();
    assert.deepEqual(file.unreadableFiles, []);
    assert.deepEqual(file.records.map(({ clusterId }) => clusterId).sort(), ["a", "b"]);
  }
});

test("an observer does not forget its cluster because its state is unreadable", () => {
  assert.equal(readObserverState(root).clusterId, "");
  makeUnreadable(`${root}/observer.json`);
  assert.throws(() => readObserverState(root), { code: "ELOOP" });
});

test("a prepared rescue does not go ahead unchecked because the member list is unreadable", async () => {
  mkdirSync(`${root}/member`);
  makeUnreadable(`${root}/member/roster.json`);
  const config = configOf(new Map([["data-dir", root]]), true);
  await assert.rejects(cancelRescueIfObsolete(config, {} as Platform), /ELOOP.*roster\.json/);
});
