/** Commands that run in a member's container, as by `kubectl exec`, fit into its free memory or refuse. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { MemoryCgroup, withoutMemoryCgroups } from "./harness/memory-cgroup.ts";
import { type CommandResult, CTL_TIMEOUTS, MAIN, NODE, RunningCommand, ServerProcess } from "./harness/processes.ts";

const KEY_COUNT = 200_000;
const VALUE = "v".repeat(32);
/** With the prefix, a key has 67 bytes. */
const NAMES = Array.from({ length: KEY_COUNT }, (_, i) => `k${String(i).padStart(62, "0")}`);

const OPTIONS = {
  skip: withoutMemoryCgroups() || (MAIN.endsWith(".ts") && "it needs the build, because stripping types takes memory"),
  timeout: 540_000,
};

interface Container {
  readonly directory: string;
  /** Runs a command in it, and asserts the exit code, and that no process was killed. */
  exec(words: string, code?: number): Promise<CommandResult>;
}

/** Starts a member in 256 MiB. */
async function emptyContainer(t: TestContext): Promise<Container> {
  const cgroup = new MemoryCgroup(256);
  const member = await ServerProcess.quorate({ cgroup: cgroup.directory });
  t.after(async () => {
    await member.dispose();
    await cgroup.remove();
  });

  const { directory, endpoint } = member;
  const exec: Container["exec"] = async (words, code = 0) => {
    const command = [NODE, MAIN, ...words.split(" "), `--endpoints=${endpoint}`, ...CTL_TIMEOUTS];
    const result = await new RunningCommand("sh", [...cgroup.shellArguments, ...command], { cwd: directory }).end();

    assert.equal(cgroup.killCount, 0, words);
    assert.equal(result.code, code, `${words}\n${result.stderr}`);
    return result;
  };

  return { directory, exec };
}

/** Imports the keys under big/ from within the member's container. */
async function filledContainer(t: TestContext): Promise<Container> {
  const { directory, exec } = await emptyContainer(t);

  writeFileSync(join(directory, "keys.yaml"), NAMES.map((name) => `${name}: ${VALUE}\n`).join(""));
  await exec("import big/ keys.yaml --yes");
  return { directory, exec };
}

test("200,000 keys are imported, deleted and undeleted beside a member in 256 MiB", OPTIONS, async (t) => {
  const { exec } = await filledContainer(t);
  await exec("del big/ --prefix");

  const undeleted = await exec("undelete big/ --since 1h --yes");
  assert.match(undeleted.stdout, /Put back 200,000 keys/);

  const history = await exec(`history big/${NAMES.at(-1)}`);
  assert.match(history.stdout, /created.*deleted.*created/s);
});

test("they are read, exported, compared and reverted there", OPTIONS, async (t) => {
  const { exec } = await filledContainer(t);

  const got = await exec("get big/ --prefix");
  assert.ok(got.stdout === NAMES.map((name) => `big/${name}\n${VALUE}\n`).join(""), "get prints all keys");

  const exported = await exec("export big/ --format json");
  assert.equal(Object.keys(JSON.parse(exported.stdout)).length, KEY_COUNT);

  const compared = await exec("diff big/ --since 1h");
  assert.match(compared.stdout.slice(-500), /200000 added/);

  const { header } = JSON.parse((await exec("del big/ --prefix -w json")).stdout);
  const reverted = await exec(`revert big/ --to ${header.revision - 1} --yes`);
  assert.match(reverted.stdout, /Applied 200,000 changes/);
});

test("a command that cannot fit refuses, and the member goes on", OPTIONS, async (t) => {
  const { directory, exec } = await filledContainer(t);
  const largeValue = "v".repeat(100_000);
  const lines = NAMES.slice(0, 1500).map((name) => `${name}: ${largeValue}\n`);
  writeFileSync(join(directory, "large.yaml"), lines.join(""));
  await exec("import large/ large.yaml --yes");

  const refused = await exec("get large/ --prefix", 1);
  assert.equal(refused.stdout, "");
  assert.match(refused.stderr, /not enough memory.*the command stops\nRun the command outside/);

  await exec("put after refusal");
});

test("a delete with --prev-kv prints the keys, or refuses before it deletes any", OPTIONS, async (t) => {
  const { exec } = await filledContainer(t);

  const refused = await exec("del big/ --prefix --prev-kv", 1);
  assert.match(refused.stderr, /not enough memory.*nothing was changed/);
  assert.match((await exec("get big/ --prefix --count-only -w fields")).stdout, /"Count" : 200000/);

  const deleted = await exec(`del big/ big/${NAMES[12_000]} --range --prev-kv`);
  const lines = NAMES.slice(0, 12_000).map((name) => `big/${name}\n${VALUE}\n`);
  assert.ok(deleted.stdout === `12000\n${lines.join("")}`, "del prints all keys");
});

test("a delete with --prev-kv prints 45 MB of large values beside a member in 256 MiB", OPTIONS, async (t) => {
  const { directory, exec } = await emptyContainer(t);
  const largeValue = "v".repeat(100_000);
  const names = NAMES.slice(0, 450);
  writeFileSync(join(directory, "large.yaml"), names.map((name) => `${name}: ${largeValue}\n`).join(""));
  await exec("import large/ large.yaml --yes");

  const deleted = await exec("del large/ --prefix --prev-kv");
  const lines = names.map((name) => `large/${name}\n${largeValue}\n`);
  assert.ok(deleted.stdout === `450\n${lines.join("")}`, "del prints all keys");
});
