/** A destination also has backups that are not of the running cluster: a rehearsal's, or those from before a wipe. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { TIME_SLACK_MS } from "@quorate/backups/catalog/archive";
import { until } from "../harness/processes.ts";
import { namesIn, testInDirectoryAndBucket } from "./destinations.ts";
import { Machine, printed } from "./machine.ts";

const BEGAN_EMPTY = /This cluster began empty beside backups with its ID/;

testInDirectoryAndBucket("a rehearsal's backups replace production's data only by name", async (t, storage) => {
  const production = await Machine.backingUp(t, storage);
  await production.store("owner", "production");
  const staging = await Machine.create(t, storage);
  await rehearse(staging, storage.place);
  assert.deepEqual(await staging.data(), { owner: "production" });
  await staging.store("owner", "staging");

  const plan = await production.restore(`--to ${new Date().toISOString()}`);
  assert.deepEqual(await production.data(), { owner: "production" });

  const ofStaging = printed(plan, /used only if you name one:\n +(\S+)/);
  await production.restore(`${ofStaging} --to latest`);
  assert.deepEqual(await production.data(), { owner: "staging" });
});

testInDirectoryAndBucket(
  "a copy is told to change its destination once the original backs up again",
  async (t, storage) => {
    const production = await Machine.backingUp(t, storage);
    await production.store("owner", "production");
    const staging = await Machine.create(t, storage);
    await rehearse(staging, storage.place);
    const restoredMs = Date.now();
    assert.doesNotMatch(await staging.status(), /another cluster/i);

    await until("a backup's name would be clearly later", () => Date.now() > restoredMs + TIME_SLACK_MS + 1000);
    await production.stop();
    await production.start();
    await production.untilBackup();
    // Otherwise the copy would look at its destination only at its next backup.
    await staging.type(`quorate backup list ${staging.connection}`);
    assert.match(await staging.untilStatus(/another cluster still backs up there/), /--backup-to/);
    assert.doesNotMatch(await production.status(), /was restored from/);
  },
);

testInDirectoryAndBucket(
  "a wiped member serves, and its status gives the command that restores it",
  async (t, storage) => {
    const machine = await Machine.backingUp(t, storage);
    await machine.store("a", "precious");
    await wipe(machine);
    assert.doesNotMatch(await machine.untilStatus(BEGAN_EMPTY), /Everything is well|does not delete/);
    assert.deepEqual(await machine.data(), {});

    // Neither a higher revision than the backups' nor a restart ends the finding.
    await machine.put("b", "1");
    await machine.store("b", "2");
    await machine.stop();
    await machine.start();
    await machine.untilBackup();
    const advice = printed(await machine.untilStatus(BEGAN_EMPTY), /^\s*(?:\$ )?(.* cluster restore .*)/m);

    await machine.type(`${advice} --yes`, { environment: { ETCD_DATA_DIR: machine.dataDirectory } });
    assert.deepEqual(await machine.data(), { a: "precious" });
    await machine.untilStored();
    assert.doesNotMatch(await machine.status(), /began empty|another cluster/i);
  },
);

testInDirectoryAndBucket("after two wipes, status gives a dry run that lists both histories", async (t, storage) => {
  const machine = await Machine.backingUp(t, storage);
  await machine.store("a", "precious");
  await wipe(machine);
  await machine.untilStatus(BEGAN_EMPTY);
  await machine.put("b", "1");
  await machine.store("b", "2");
  await wipe(machine);
  const environment = { ETCD_DATA_DIR: machine.dataDirectory };

  const status = await machine.untilStatus(/Other clusters have backups there too/);
  const plan = await machine.type(printed(status, /^\s*(?:\$ )?(.* cluster restore .*)/m), { environment });
  assert.deepEqual(await machine.data(), {});

  const refusal = await machine.type("quorate cluster restore --to latest --yes", { environment, code: 1 });
  assert.match(refusal, /run this command again with its name after "restore"/);

  await machine.restore(`${printed(plan, /used only if you name one:\n +(\S+)/)} --to latest`);
  assert.deepEqual(await machine.data(), { a: "precious" });
});

testInDirectoryAndBucket("after a wipe and a restore, a name reaches the time before the wipe", async (t, storage) => {
  const machine = await Machine.backingUp(t, storage);
  await machine.put("deleted", "precious");
  const revision = await machine.store("a", "good");
  await machine.deleteAndCompact("deleted");
  const [lostBackup] = await namesIn(storage, "quorate-");
  await wipe(machine);
  await machine.untilStatus(BEGAN_EMPTY);

  await machine.stop();
  await machine.restore(`${lostBackup} --to latest`);
  await machine.start();
  await machine.untilBackup();

  const exportCommand = `quorate backup export before.db ${machine.connection}`;
  const refusal = await machine.type(`${exportCommand} --to ${revision}`, { code: 1 });
  assert.match(refusal, /Name a backup of the one that you mean/);
  assert.ok(refusal.includes(lostBackup!), refusal);

  await machine.type(`${exportCommand} --to ${revision} --from ${lostBackup}`);
  assert.equal(await machine.type("quorate get deleted --raw --from before.db"), "precious");

  const undelete = `quorate undelete deleted --since 2h --yes ${machine.connection}`;
  assert.match(await machine.type(undelete, { code: 1 }), /--from takes the name of an earlier backup/);
  assert.ok((await machine.type(`quorate backup list ${machine.connection}`)).includes(lostBackup!));

  // The lost cluster's backups cannot show what was deleted between their end and the restore.
  const outcome = await machine.type(`${undelete} --from ${lostBackup}`, { code: 1 });
  assert.match(outcome, /Left alone: 1 key whose last value may be.*deleted up to revision \d+, if any, are not back/s);
  assert.doesNotMatch(outcome, /cannot be shown to be/);

  await machine.type(`${undelete} --from ${lostBackup} --allow-incomplete`);
  assert.equal((await machine.data()).deleted, "precious");
});

testInDirectoryAndBucket("a wipe is no longer reported once the old backups are gone", async (t, storage) => {
  const machine = await Machine.backingUp(t, storage);
  await machine.store("a", "unwanted");
  const oldBackups = await namesIn(storage, "quorate-");
  await wipe(machine);
  await machine.untilStatus(BEGAN_EMPTY);

  for (const name of oldBackups) await storage.remove(name);
  await machine.type(`quorate backup list ${machine.connection}`);
  assert.match(await machine.status(), /Everything is well/);
});

/** Restores on a new machine, and runs the printed start command in spite of the warning. */
async function rehearse(staging: Machine, place: string): Promise<void> {
  const said = await staging.restore(`--to latest --from ${place} --peer-url http://127.0.0.1:${staging.ports.peer}`);
  assert.match(said, /If this is a rehearsal or a copy, change --backup-to/);
  await staging.startBy(printed(said, /Start it: {2}(.*)/));
}

async function wipe(machine: Machine): Promise<void> {
  await machine.stop();
  rmSync(machine.dataDirectory, { recursive: true });
  await machine.start();
  await machine.untilBackup();
}
