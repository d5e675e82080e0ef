/** Invalid arguments, in each family of commands. */
import { test } from "node:test";
import { Sandbox, WITHOUT_TRANSCRIPTS } from "./runner.ts";

for (const name of ["usage-ctl.txt", "usage-admin.txt", "usage-cluster.txt", "usage-others.txt"]) {
  test(name, { skip: WITHOUT_TRANSCRIPTS }, async () => {
    await using sandbox = await Sandbox.create();
    await sandbox.replay(name);
  });
}
