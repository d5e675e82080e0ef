/** The help page of every command, and shell completion. */
import { test } from "node:test";
import { Sandbox, WITHOUT_TRANSCRIPTS } from "./runner.ts";

for (const name of ["help.txt", "completion.txt"]) {
  test(name, { skip: WITHOUT_TRANSCRIPTS }, async () => {
    await using sandbox = await Sandbox.create();
    await sandbox.replay(name);
  });
}
