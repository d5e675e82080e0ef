/** A database fills up, `quorate cluster status` and `quorate space` name the cause, and `space free` fixes it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type CommandResult, runQuorate, ServerProcess, until } from "./harness/processes.ts";
import { Calls } from "./harness/rpc.ts";

const VALUE = "x".repeat(100_000);
const QUOTA = "--quota-backend-bytes=4000000";

function fill(calls: Calls, keyOf: (i: number) => string): Promise<void> {
  return assert.rejects(async () => {
    for (let i = 0; i < 1000; i++) await calls.put(keyOf(i), VALUE);
  }, /database space exceeded/);
}

function assertEnd({ code, stdout, stderr }: CommandResult, dueCode: number, said: RegExp): void {
  assert.match(stdout + stderr, said);
  assert.equal(code, dueCode, stdout + stderr);
}

test("the commands name what fills the quota and the history, and free it", async (t) => {
  const member = await ServerProcess.quorate({ flags: [QUOTA, "--auto-disarm-nospace=false"] });
  const calls = new Calls(member.ports.client);
  t.after(() => {
    calls.close();
    return member.dispose();
  });
  const quorate = (...args: string[]): Promise<CommandResult> =>
    runQuorate([...args, `--endpoints=${member.endpoint}`]);
  await calls.put("app/config", "small");
  await calls.put("tmp/1", "small");
  await fill(calls, (i) => `app/logs/${i}`);
  const status = async (): Promise<string> => (await quorate("cluster", "status")).stdout;
  await until("the status names the prefix", async () =>
    /NOSPACE.*under "app\/logs\/".*space free app\/logs\//s.test(await status()),
  );
  assertEnd(await quorate("space"), 0, /\n3\.9 MB +0 B +\+3\.9 MB +3\.9 MB +39 +app\/logs\/\n/);

  assertEnd(await quorate("space", "free", "", "--yes"), 128, /the prefix is empty/);
  assertEnd(await quorate("space", "free", "ap/", "--yes"), 1, /no key begins with ap\//);
  assertEnd(await quorate("space", "free", "app/logs/"), 1, /39 keys, 3\.9 MB.*ALL history.*no terminal/s);
  assertEnd(await quorate("space", "free", "tmp/", "--yes"), 1, /Deleted 1 key.*app\/logs\/.*still rejected/s);
  assertEnd(await quorate("space", "free", "app/logs/", "--yes"), 0, /Deleted 39 keys.*Writes work/s);

  await fill(calls, () => "counter");
  const freed = await quorate("space", "free", "--history", "--yes", "-w", "json");
  assert.equal(JSON.parse(freed.stdout).writesWork, true, freed.stderr);
  await calls.put("counter", "again");
  const { total } = JSON.parse((await quorate("space", "-w", "json")).stdout);
  assert.equal(total.keyCount, 2, "the write that is tried leaves no key");
});
