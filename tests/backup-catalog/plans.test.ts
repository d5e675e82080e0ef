/** Plans and errors name the state that the backups have, in words that can be typed back. */
import assert from "node:assert/strict";
import { until } from "../harness/processes.ts";
import { namesIn, testInDirectoryAndBucket } from "./destinations.ts";
import { Machine, printed, startThree } from "./machine.ts";

const INSTEAD = /To restore that instead: {2}(.*)/;

testInDirectoryAndBucket("the plans of a survivor that is behind lead to the newest increment", async (t, storage) => {
  const [writer, survivor, third] = await startThree(t, storage);
  // Once the survivor knows that this is stored, it also knows that the backups are its cluster's.
  await survivor.store("a", "old");
  await survivor.stop();
  const newest = await writer.store("a", "new");
  await Promise.all([writer.stop("SIGKILL"), third.stop("SIGKILL")]);

  const [backup] = await namesIn(storage, "quorate-");
  const rescue = await survivor.type(`quorate cluster rescue --dry-run --data-dir=${survivor.dataDirectory}`);
  const restore = await survivor.restore(`${backup} --dry-run`);
  for (const plan of [rescue, restore]) assert.match(plan, new RegExp(`The backups go on to revision ${newest} `));
  assert.equal(printed(restore, INSTEAD), printed(rescue, INSTEAD));

  await survivor.type(`${printed(rescue, INSTEAD)} --yes`);
  await survivor.start();
  assert.deepEqual(await survivor.data(), { a: "new" });
});

testInDirectoryAndBucket(
  "get names a command that reads a compacted revision which history lists",
  async (t, storage) => {
    const machine = await Machine.backingUp(t, storage);
    await machine.put("my key", "first");
    await machine.compact(await machine.store("my key", "second"));

    const history = await machine.type(`quorate history 'my key' ${machine.connection}`);
    const revision = printed(history, /^\s*(\d+) .*first/m);
    const error = await machine.type(`quorate get 'my key' --rev ${revision} ${machine.connection}`, { code: 1 });
    assert.match(await machine.type(printed(error, /^ {2}(.* && .*)/m)), /\nmy key\nfirst\n$/);

    const raw = await machine.type(`quorate get 'my key' --raw --rev ${revision} ${machine.connection}`, { code: 1 });
    await machine.type(printed(raw, /^ {2}(.* && .*)/m));
    assert.equal(await machine.type(`cat ${printed(raw, /save it as (\S+)/)}`), "first");
    assert.equal(await machine.type("stat -c %a revision-*.value"), "600\n");

    // The snapshot is gone again, or the second export would refuse to overwrite it.
    const sorted = `quorate get my --prefix --order DESCEND -w json --rev ${revision} ${machine.connection}`;
    const advice = await machine.type(sorted, { code: 1 });
    assert.match(advice, /unsorted and unfiltered/);
    assert.match(await machine.type(printed(advice, /^ {2}(.* && .*)/m)), /"value":"Zmlyc3Q="/);
  },
);

testInDirectoryAndBucket("a plan's times have a zone and can be typed, as can a Unix time", async (t, storage) => {
  const environment = { TZ: "America/New_York" };
  const machine = await Machine.backingUp(t, storage);
  const revision = await machine.store("a", "good");
  const seconds = Math.ceil(Date.now() / 1000);
  await until("that second is over", () => Date.now() > (seconds + 1) * 1000);
  await machine.store("a", "bad");
  const isGood = new RegExp(`That is revision ${revision},`);

  const plan = await machine.restore(`--to ${new Date(seconds * 1000).toISOString()} --dry-run`, { environment });
  assert.match(plan, isGood);
  assert.doesNotMatch(plan, /\d\d:\d\d:\d\d(?![.\d]* -0[45]:00)/);
  assert.match(plan, new RegExp(`All writes after revision ${revision} are discarded`));
  assert.match(plan, new RegExp(`begin a new cluster of default with the restored revision ${revision}:`));

  const time = printed(plan, /with the last change at (.*)\./);
  assert.match(await machine.restore(`--to '${time}' --dry-run`, { environment }), isGood);

  const refusal = await machine.restore(`--to ${seconds}`, { code: 1, environment });
  await machine.restore(printed(refusal, /write: {2}(--to @\d+)/), { environment });
  assert.deepEqual(await machine.data(), { a: "good" });
});
