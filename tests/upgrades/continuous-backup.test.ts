/** The last release can use what this release's continuous backup writes, after a rollback and in a cluster of both. */
import assert from "node:assert/strict";
import { renameSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { STABLE_LEADER } from "../harness/cluster.ts";
import { allocateMembers, freePorts, MAIN, until } from "../harness/processes.ts";
import { Installation, linesOf, untilStored } from "../stored-backups/installation.ts";
import { readDestination } from "../stored-backups/read-destination.ts";
import { writeDestination } from "../stored-backups/write-destination.ts";
import { LAST_RELEASE, release, withoutReleases } from "./release-builder.ts";

const skip = withoutReleases(LAST_RELEASE);

for (const isEncrypted of [false, true]) {
  test(`the last release reads this release's ${isEncrypted ? "encrypted" : "unencrypted"} destination`, {
    skip,
  }, async (t) => {
    await using current = new Installation(MAIN);
    await using earlier = new Installation(release(LAST_RELEASE));
    const recording = await writeDestination(current, { isEncrypted });
    renameSync(join(current.directory, "backups"), join(earlier.directory, "backups"));
    await readDestination(t, earlier, recording);
  });
}

test("members of both releases take over each other's continuous backup, and both restore it", { skip }, async () => {
  await using current = new Installation(MAIN);
  await using earlier = new Installation(release(LAST_RELEASE));
  const destination = join(current.directory, "backups");
  const cluster = await allocateMembers(3);
  const startWriter = (quorate: Installation) => {
    const flags = [STABLE_LEADER, `--backup-to=${destination}`, "--backup-continuous=1s"];
    return quorate.start("writer", { ...cluster[quorate === current ? 0 : 1]!, cluster, flags });
  };
  // The third member has no destination, and keeps the quorum while a writer is down.
  const [third, first] = await Promise.all([
    earlier.start("third", { ...cluster[2]!, cluster, flags: [STABLE_LEADER] }),
    startWriter(current),
  ]);

  let writer = first;
  for (const { value, successor } of [
    { value: "v1", successor: earlier },
    { value: "v2", successor: current },
    { value: "v3", successor: earlier },
  ]) {
    await until("the writer has begun a chain", () => writer.logged("made a backup").length > 0);
    const next = await startWriter(successor);
    const { revision } = JSON.parse(await current.ctl(writer, "put", "key", value, "-w=json")).header;
    await untilStored(writer);
    await current.ctl(writer, "compaction", String(revision), "--physical");
    await writer.kill("SIGTERM");
    writer = next;
  }
  await Promise.all([writer.dispose(), third.dispose()]);

  const from = `--from=${destination}`;
  for (const quorate of [current, earlier]) {
    const history = await quorate.run("history", "key", from, "-w=json", `--endpoints=${third.endpoint}`);
    assert.deepEqual(
      linesOf(history).map((line) => JSON.parse(line).value),
      ["v3", "v2", "v1"],
    );

    for (const [to, value] of Object.entries({ 2: "v1", 3: "v2", latest: "v3" })) {
      const ports = await freePorts();
      const machine = [`--data-dir=${value}/data`, `--peer-url=http://127.0.0.1:${ports.peer}`];
      await quorate.run("cluster", "restore", `--to=${to}`, from, ...machine, "--yes");
      const restored = await quorate.start(value, { ports });
      assert.equal(await quorate.ctl(restored, "get", "key"), `key\n${value}\n`);
      await restored.dispose();
    }
  }
});
