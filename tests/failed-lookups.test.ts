/** What a member and a salvage do when the file system cannot say whether a file exists. */
import assert from "node:assert/strict";
import fs, { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { markerPath } from "@quorate/lifecycle";
import { readFiles } from "../packages/host/src/offline-tools/salvage-directory.ts";
import { runQuorate, ServerProcess, until } from "./harness/processes.ts";

test("a member serves on while its polls fail, and a salvage reads past a corrupt inode", async (t) => {
  const dataDirectory = mkdtempSync(`${tmpdir()}/quorate-lookups-`);
  const member = await ServerProcess.quorate({ flags: [`--data-dir=${dataDirectory}`] });
  t.after(async () => {
    await member.dispose();
    rmSync(dataDirectory, { recursive: true });
  });

  // Not even root can look through a symbolic link to itself.
  const marker = markerPath(dataDirectory, "switchRequested");
  symlinkSync(marker, marker);
  const warning = "cannot look for a rescue, a restore or a request to rejoin; retrying";
  await until("the member warns", () => member.logged(warning)[0]);
  const { stdout } = await runQuorate(["ctl", "put", "a", "1", `--endpoints=${member.endpoint}`]);
  assert.equal(stdout, "OK\n");
  await member.kill("SIGTERM");
  assert.equal(member.logged(warning).length, 1);

  const { statSync } = fs;
  t.mock.method(fs, "statSync", (path: string, options: fs.StatSyncOptions) => {
    if (path.endsWith("/manifest")) throw Object.assign(new Error("EIO"), { code: "EIO" });
    return statSync(path, options);
  });
  const { corruptions, log } = readFiles({ dataDirectory, walDirectory: `${dataDirectory}/member/wal` });
  assert.ok(corruptions.some(({ path, severity }) => path.endsWith("/manifest") && severity === "unreadable"));
  assert.ok(log.lastIndex > 0);
});
