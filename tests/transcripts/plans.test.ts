/** The commands that plan changes to keys or to access, show the plan, and apply it. */
import { test } from "node:test";
import { Sandbox, WITHOUT_TRANSCRIPTS } from "./runner.ts";

for (const name of ["import.txt", "revert.txt", "undelete.txt", "access.txt"]) {
  test(name, { skip: WITHOUT_TRANSCRIPTS }, async () => {
    await using sandbox = await Sandbox.create();
    await sandbox.startMember();
    await sandbox.replay(name);
  });
}

test("merge.txt", { skip: WITHOUT_TRANSCRIPTS }, async () => {
  await using sandbox = await Sandbox.create();
  const common = await sandbox.startMember();
  await sandbox.prepare(
    "printf '\\nput changed 1\\nput deleted 1\\nput conflict 1\\nput same 1\\n\\n\\n' | quorate txn",
  );
  await common.stop("SIGTERM");
  await sandbox.prepare("cp -R data earlier");

  const lost = await sandbox.startMember();
  await sandbox.prepare(
    "printf '\\nput changed 2\\ndel deleted\\nput conflict copy\\nput same 2\\nput created 1\\n\\n\\n' | quorate txn",
  );
  await sandbox.prepare("grant-lease a && quorate put leased 1 --lease a && quorate ctl role add reader");
  await lost.stop("SIGTERM");
  await sandbox.prepare("mv data copy && mv earlier data");

  await sandbox.startMember();
  await sandbox.replay("merge.txt");
});
