/** Backups that a command cannot read are not taken for absent ones, and hold up only a command that needs them. */
import assert from "node:assert/strict";
import { renameSync, rmSync, symlinkSync } from "node:fs";
import { test } from "node:test";
import { namesIn, newDirectory, startProxy, testInBucket, testInDirectoryAndBucket } from "./destinations.ts";
import { type Environment, Machine, printed } from "./machine.ts";

const THROTTLED_MS = 8000;

testInBucket("history, diff and undelete say that the shell lacks credentials", async (t, storage) => {
  const machine = await Machine.backingUp(t, storage);
  await loseKey(machine);

  const environment = { AWS_ACCESS_KEY_ID: "", AWS_SECRET_ACCESS_KEY: "" };
  await expectUnreadable(machine, new RegExp(`${storage.place} cannot be read: .*To read them, .*AWS_`), environment);
  await expectUndeleted(machine);
});

test("in a directory, history, diff and undelete say that it cannot be listed", async (t) => {
  const storage = newDirectory();
  const { place } = storage;
  const machine = await Machine.backingUp(t, storage);
  await loseKey(machine);

  // Permissions would not stop root, but a link to itself does.
  renameSync(place, `${place}.away`);
  symlinkSync(place, place);
  await expectUnreadable(machine, new RegExp(`${place} cannot be read: .*To read them, `), {});

  rmSync(place);
  renameSync(`${place}.away`, place);
  await expectUndeleted(machine);
});

test("undelete says that a full backup which was copied alone lacks its increments", async (t) => {
  const storage = newDirectory();
  const machine = await Machine.backingUp(t, storage);
  await loseKey(machine);
  const name = (await namesIn(storage, "quorate-")).at(-1);
  await machine.type(`cp ${storage.place}/${name} copy.db`);

  const line = `quorate undelete app/ --since 3 --dry-run --from copy.db ${machine.connection}`;
  assert.match(await machine.type(line), /Note: .* without the increments/);
  assert.match(await machine.type(`${line} -w json`), /"omissions":\[".* without the increments/);
});

testInBucket("a restore waits while the server asks it to slow down", async (t, storage) => {
  const machine = await Machine.backingUp(t, storage);
  for (const key of ["a", "b", "c"]) await machine.store(key, "stored");
  await machine.stop();

  const [, middle] = await namesIn(storage, "increment-");
  let throttledSinceMs: number | undefined;
  const { environment } = await startProxy(t, storage, (url) => {
    if (url.includes(middle!)) throttledSinceMs ??= performance.now();
    return throttledSinceMs !== undefined && performance.now() - throttledSinceMs < THROTTLED_MS;
  });

  const said = await machine.restore("--to latest", { environment });
  assert.match(said, /Waiting for s3:.* 503/);
  assert.doesNotMatch(said, /--to \d/);
  await machine.start();
  assert.deepEqual(await machine.data(), { a: "stored", b: "stored", c: "stored" });
});

testInDirectoryAndBucket("a restore offers the moment before a missing increment", async (t, storage) => {
  const machine = await Machine.backingUp(t, storage);
  for (const key of ["a", "b", "c"]) await machine.store(key, "stored");
  await machine.stop();
  const [, middle] = await namesIn(storage, "increment-");
  await storage.remove(middle!);

  const refusal = await machine.restore("--to latest", { code: 1 });
  await machine.restore(printed(refusal, /: {2}(--to \d+)/));
  await machine.start();
  assert.deepEqual(await machine.data(), { a: "stored" });
});

testInBucket("history and diff connect to ordinary backups only if --from names them", async (t, storage) => {
  const machine = await Machine.create(t, storage);
  await machine.start([]);
  await machine.untilBackup();
  await machine.put("a", "first");
  await machine.compact(await machine.put("a", "second"));
  const { environment, connectionCount } = await startProxy(t, storage, () => false);

  assert.match(await machine.type(`quorate history a ${machine.connection}`, { environment }), /second/);
  await machine.type(`quorate diff a --since 1h ${machine.connection}`, { code: 1, environment });
  assert.equal(connectionCount(), 0);

  await machine.type(`quorate history a --from ${storage.place} ${machine.connection}`, { environment });
  assert.ok(connectionCount() > 0);
});

/** Leaves a deleted key, with a stale value in the newest full backup and its last value in an increment. */
async function loseKey(machine: Machine): Promise<void> {
  await machine.put("app/a", "stale");
  await machine.stop();
  await machine.start();
  await machine.untilBackup();
  await machine.put("app/a", "last");
  await machine.deleteAndCompact("app/a");
}

async function expectUnreadable(machine: Machine, explanation: RegExp, environment: Environment): Promise<void> {
  const outputs = [
    await machine.type(`quorate history app/a ${machine.connection}`, { code: 1, environment }),
    await machine.type(`quorate diff app/ --since 3 ${machine.connection}`, { code: 1, environment }),
    await machine.type(`quorate undelete app/ --since 3 --yes ${machine.connection}`, { code: 1, environment }),
    await machine.type(`quorate undelete app/ --since 3 --dry-run -w json ${machine.connection}`, { environment }),
  ];
  for (const output of outputs) {
    assert.match(output, explanation);
    assert.doesNotMatch(output, /nothing is kept|0 deleted|nothing to put back\./i);
  }
  assert.deepEqual(await machine.data(), { other: "kept" });
}

async function expectUndeleted(machine: Machine): Promise<void> {
  await machine.type(`quorate undelete app/ --since 3 --yes ${machine.connection}`);
  assert.deepEqual(await machine.data(), { "app/a": "last", other: "kept" });
}
