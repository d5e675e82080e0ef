/** The commands that read and write keys, and those that work on snapshots and backups. */
import { test } from "node:test";
import { Sandbox, WITHOUT_TRANSCRIPTS } from "./runner.ts";

for (const name of ["ctl.txt", "admin.txt"]) {
  test(name, { skip: WITHOUT_TRANSCRIPTS }, async () => {
    await using sandbox = await Sandbox.create();
    await sandbox.startMember();
    await sandbox.replay(name);
  });
}

test("files.txt", { skip: WITHOUT_TRANSCRIPTS }, async () => {
  await using sandbox = await Sandbox.create();
  const first = await sandbox.startMember();
  await sandbox.prepare("quorate put app/a 1 && quorate put app/b 2");
  await first.stop("SIGTERM");

  await sandbox.startMember("--backup-to backups --backup-continuous=1s");
  await sandbox.prepare("until quorate backup list backups -w json | grep -q revision; do sleep 0.5; done");
  await sandbox.replay("files.txt");
});
