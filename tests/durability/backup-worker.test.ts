import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { ServerProcess, until } from "../harness/processes.ts";
import { RecordedDisk } from "./recorded-disk.ts";

test("a member reports a backup only when its worker process has made it durable", async (t) => {
  let member: ServerProcess | undefined;
  const disk = new RecordedDisk(t, async () => member?.dispose());
  member = await ServerProcess.quorate({ node: process.execPath, flags: [`--backup-to=${disk.path("new/backups")}`] });
  const { name } = await until("a backup is made", () => member.logged("made a backup")[0]);
  assert.ok(existsSync(`${disk.afterPowerFailure("new/backups")}/${name}`));
  assert.ok(!disk.lost().includes(`contents of new/backups/${name}`));
});
