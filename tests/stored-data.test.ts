/**
 * This release opens data directories written by earlier releases without loss. Each was recorded by that release
 * (stored-data/record.ts), together with the state that its clients saw. docs/reference/compatibility.md lists the
 * formats.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it } from "node:test";
import { silentLog } from "@quorate/platform";
import { readObserverState } from "../packages/host/src/data-directory/observer-state-file.ts";
import { readDirectory } from "../packages/host/src/offline-tools/recovery-source.ts";
import { machinePlatform } from "../packages/host/src/offline-tools/staging-directory.ts";
import { MAIN, NODE, ServerProcess } from "./harness/processes.ts";
import { Calls } from "./harness/rpc.ts";
import { contentsOf } from "./stored-data/contents.ts";
import { unpackFolder } from "./stored-data/packed-folder.ts";

const RECORDED = join(import.meta.dirname, "stored-data");

const isObservers = ({ name }: { readonly name: string }): boolean => name.endsWith("-observer");

describe("a data directory of an earlier release opens without loss", () => {
  const folders = readdirSync(RECORDED, { withFileTypes: true }).filter((entry) => entry.isDirectory());
  assert.ok(folders.length >= 8, "formats 1 and 2 were recorded");
  // A started observer would contact its old members, so its directory is read offline, as a rescue reads it.
  for (const { name } of folders.filter(isObservers)) {
    it(name, async (t) => {
      const { revision, hash } = JSON.parse(readFileSync(join(RECORDED, name, "contents.json"), "utf8"));
      const directory = mkdtempSync(join(tmpdir(), "quorate-stored-"));
      t.after(() => rmSync(directory, { recursive: true, force: true }));
      const path = join(directory, "data");
      unpackFolder(join(RECORDED, name, "data"), path);
      assert.equal(readObserverState(path).peerUrls.length, 1);
      const paths = { dataDirectory: path, walDirectory: `${path}/member/wal` };
      const copy = await readDirectory(paths, join(directory, "scratch"), machinePlatform(silentLog));
      assert.deepEqual([copy.isObservers, copy.revision, copy.isAuthEnabled], [true, revision, true]);
      const hashed = execFileSync(NODE, [MAIN, "utl", "hashkv", copy.snapshotPath], { encoding: "utf8" });
      assert.match(hashed, new RegExp(`\\b${hash}\\b`));
    });
  }
  for (const { name } of folders.filter((each) => !isObservers(each))) {
    const skip = name.endsWith("-witness") && !existsSync("/proc/self/cwd") && "the witness's location needs /proc";
    it(name, { skip }, async () => {
      const expected = JSON.parse(readFileSync(join(RECORDED, name, "contents.json"), "utf8"));
      // At each start a member publishes its name and clears a stale alarm, so these flags keep both unchanged.
      const flags = [`--name=${expected.members[0].split(" ")[1]}`, "--auto-disarm-nospace=false"];
      const directory = mkdtempSync(join(tmpdir(), "quorate-stored-"));
      try {
        unpackFolder(join(RECORDED, name, "data"), join(directory, "data"));
        // The member cannot lead without the witness's record, which it finds through its working directory.
        if (name.endsWith("-witness")) unpackFolder(join(RECORDED, name, "witness"), join(directory, "witness"));
        // Start twice: the directory must still be intact after the first start has modified it.
        for (const signal of ["SIGTERM", "SIGKILL"] as const) {
          const server = await ServerProcess.quorate({ directory, flags, cwd: directory });
          const calls = new Calls(server.ports.client);
          try {
            assert.deepEqual(await contentsOf(calls), expected);
            const isTorn = name.endsWith("-torn") && signal === "SIGTERM";
            assert.equal(
              server.log.includes("discarded a torn write at the end of the WAL"),
              isTorn,
              "only a torn log is mended",
            );
          } finally {
            calls.close();
            await server.kill(signal);
          }
        }
      } finally {
        rmSync(directory, { recursive: true, force: true });
      }
    });
  }
});
