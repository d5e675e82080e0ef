/** --backup-to is the same path on all machines, but each has a directory of its own there. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { tmpdir } from "node:os";
import { type TestContext, test } from "node:test";
import { unless } from "../harness/programs.ts";
import { newDirectory } from "./destinations.ts";
import { CONTINUOUS, type Machine, startThree, untilWriter } from "./machine.ts";

const skip = unless(
  () => execFileSync("unshare", ["--mount", "mount", "--bind", tmpdir(), tmpdir()], { stdio: "pipe" }),
  "nothing can be mounted",
);

test("commands on the former writer name the machine that has the rest", { skip }, async (t) => {
  const { machines, former, writer } = await changeWriter(t);
  const namesWriter = new RegExp(`on the machine of ${writer.name}\\.`);

  await t.test("export refuses here, and has the newest data there", async () => {
    const line = `quorate backup export latest.db --to latest ${former.connection}`;
    assert.match(await former.type(line, { code: 1 }), namesWriter);
    await writer.type(line);
    assert.equal(await writer.type("quorate get --from latest.db app/a"), "app/a\nnew\n");
  });

  await writer.deleteAndCompact("app/a");

  await t.test("history says where the versions are that it lacks", async () => {
    const line = `quorate history app/a ${former.connection}`;
    assert.match(await former.type(line), namesWriter);
    assert.match(await writer.type(line), /\bnew\b/);
  });

  await t.test(
    "undelete puts back no stale value here, and the last value from a copy of all directories",
    async () => {
      const line = `quorate undelete app/ --since 1h --yes ${former.connection}`;
      assert.match(await former.type(line, { code: 1 }), namesWriter);
      assert.deepEqual(await former.data(), { other: "kept" });
      await copyAll(machines, former);
      await former.type(`${line} --from all`);
      assert.deepEqual(await former.data(), { "app/a": "new", other: "kept" });
    },
  );

  await t.test("restore refuses here, and restores the newest data there", async () => {
    await writer.store("app/a", "newest");
    const refusal = await former.restore("--to latest", { code: 1 });
    assert.match(refusal, namesWriter);
    assert.doesNotMatch(refusal, /have nothing later/);
    await writer.restore("--to latest");
    assert.deepEqual(await former.data(), { "app/a": "newest", other: "kept" });
  });
});

test("while the machine with the rest is down, undelete holds a stale value back and diff fails", {
  skip,
}, async (t) => {
  const { machines, former, writer } = await changeWriter(t);
  await writer.deleteAndCompact("app/a");
  await writer.stop();
  const namesWriter = new RegExp(`${writer.name} could not be asked`);
  const undelete = `quorate undelete app/ --since 1h --yes ${former.connection}`;

  assert.match(await former.type(`quorate diff app/ --since 3 ${former.connection}`, { code: 1 }), namesWriter);
  assert.match(await former.type(undelete, { code: 1 }), /Left alone: 1 key whose last value may be/);
  assert.deepEqual(await former.data(), { other: "kept" });

  // The full backup of the later writer has all earlier changes, so it needs no other machine.
  await writer.start([CONTINUOUS], machines);
  await writer.type(undelete);
  assert.deepEqual(await former.data(), { "app/a": "new", other: "kept" });
});

test("undelete of an earlier deletion holds a key back that another machine may know as written since", {
  skip,
}, async (t) => {
  const machines = await startThree(t, newDirectory(), { hasOwnDirectory: true });
  const [former] = machines;
  const deletion = (await former.put("app/a", "old")) + 1;
  await former.deleteAndCompact("app/a");
  await former.stop();

  const writer = await untilWriter(machines);
  await writer.store("app/a", "new");
  await former.start([CONTINUOUS], machines);
  await former.untilStored();
  await writer.deleteAndCompact("app/a");

  const said = await former.type(`quorate undelete app/ --revision ${deletion} --yes ${former.connection}`, {
    code: 1,
  });
  assert.match(said, /Left alone: 1 key whose last value may be/);
  assert.deepEqual(await former.data(), { other: "kept" });
});

test("a restore names the members that are stopped, and a copy of all directories has everything", {
  skip,
}, async (t) => {
  const { machines, former, writer } = await changeWriter(t);
  await Promise.all(machines.filter((each) => each !== former).map((each) => each.stop("SIGKILL")));
  const namesWriter = new RegExp(`${writer.name}.* could not be asked`);

  assert.match(
    await former.type(`quorate backup export latest.db --to latest ${former.connection}`, { code: 1 }),
    namesWriter,
  );
  assert.match(await former.restore("--to latest --dry-run", { code: 1 }), namesWriter);

  // Without a quorum these fail, and do not fall back on the directory here.
  for (const words of ["history app/a", "undelete app/ --since 1h --yes"]) {
    await former.type(`quorate ${words} ${former.endpoints} --command-timeout=1s`, { code: 1 });
  }

  await former.stop("SIGKILL");
  const plan = await former.restore("--to latest --dry-run", { code: 1 });
  assert.match(plan, namesWriter);
  assert.doesNotMatch(plan, /have nothing later/);

  await copyAll(machines, former);
  await former.restore("--to latest --from all");
  await former.start();
  assert.deepEqual(await former.data(), { "app/a": "new" });
});

/** Copies the directories of all machines, with their hidden files, into the directory "all" on `target`. */
async function copyAll(machines: readonly Machine[], target: Machine): Promise<void> {
  for (const { ownBackups } of machines) await target.type(`cp -a ${ownBackups}/. all`);
}

/** Afterwards all members run. The directory of `former` ends with the value "old", and that of `writer` with "new". */
async function changeWriter(t: TestContext) {
  const machines = await startThree(t, newDirectory(), { hasOwnDirectory: true });
  const [former] = machines;
  await former.store("app/a", "old");
  await former.stop();

  const writer = await untilWriter(machines);
  await writer.store("app/a", "new");
  await former.start([CONTINUOUS], machines);
  await former.untilStored();
  return { machines, former, writer };
}
