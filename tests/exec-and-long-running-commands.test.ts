/** Tests `quorate exec`, and the long-running commands of `quorate ctl`. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { bytes, connect, type Store, type WatchEvent } from "../packages/client/src/index.ts";
import { lock } from "../packages/client/src/recipes/index.ts";
import { type CommandResult, MAIN, NODE, RunningCommand, ServerProcess } from "./harness/processes.ts";

describe("commands that hold a lock", () => {
  let server: ServerProcess;
  let store: Store;
  const running: RunningCommand[] = [];
  // Shorten the `check` commands, which take a minute by default.
  const env = { ...process.env, QUORATE_CHECK_SHARE: "0.002" };

  before(async () => {
    server = await ServerProcess.quorate();
    store = connect(server.endpoint);
  });
  after(async () => {
    await Promise.all(running.map((command) => command.stop()));
    await store.close();
    await server.dispose();
  });

  function start(...args: readonly string[]): RunningCommand {
    const [part, ...rest] = args;
    const command = new RunningCommand(NODE, [MAIN, part!, `--endpoints=${server.endpoint}`, ...rest], { env });
    running.push(command);
    return command;
  }

  async function run(...args: readonly string[]): Promise<CommandResult> {
    const command = start(...args);
    command.child.stdin!.end();
    return command.end();
  }

  test("exec passes the lock's key and token to the command, and exits with its exit code", async () => {
    const script = 'echo "$QUORATE_LOCK_KEY $QUORATE_LOCK_TOKEN"; exit 7';
    const { code, stdout } = await run("exec", "--lock=a", "--", "sh", "-c", script);
    assert.equal(code, 7);
    assert.match(stdout, /^a\/[0-9a-f]+ \d+\n$/);
    assert.equal(await store.count("a/"), 0);
  });

  test("exec stops the command when the lock is lost, even if the command resists", async () => {
    const script = 'trap "echo told" TERM; echo started; while :; do sleep 0.1; done';
    const command = start("exec", "--lock=b", "--kill-after=300ms", "--", "sh", "-c", script);
    assert.equal(await command.line(), "started");
    await store.deleteAll("b/");
    const { code, stdout, stderr } = await command.end();
    assert.deepEqual([code, stdout], [128 + 9, "started\ntold\n"]);
    assert.match(stderr, /the lock is lost/);
  });

  test("exec forwards signals to all of the command's descendants", async () => {
    const command = start("exec", "--lock=c", "--", "sh", "-c", "echo started; sleep 1000; echo no");
    await command.line();
    command.child.kill("SIGTERM");
    assert.equal((await command.end()).code, 128 + 15);
    assert.equal(await store.count("c/"), 0);
  });

  test("exec's command is stopped even if exec is killed", async () => {
    const traps = 'trap "echo heard" USR1; trap "echo told; exit" TERM';
    const script = `${traps}; echo started; for i in 1 2 3 4 5 6 7 8 9; do sleep 1 & wait; done`;
    const command = start("exec", "--lock=killed", "--", "sh", "-c", script);
    await command.line();
    // exec forwards signals only after its setup is complete.
    command.child.kill("SIGUSR1");
    assert.equal(await command.line(), "heard");
    command.child.kill("SIGKILL");
    assert.equal((await command.end()).stdout, "started\nheard\ntold\n");
  });

  test("exec runs nothing without the lock, or without two dashes", async () => {
    await using _held = await lock(store, "d");
    const late = await run("exec", "--lock=d", "--wait=100ms", "--", "echo", "ran");
    assert.deepEqual([late.code, late.stdout], [1, ""]);
    const nowhere = `--endpoints=unix://${server.directory}/nobody`;
    const aloneArgs = [MAIN, "exec", nowhere, "--lock=d", "--wait=1ms", "--", "echo", "ran"];
    const alone = await new RunningCommand(NODE, aloneArgs).end();
    assert.deepEqual([alone.code, alone.stdout], [2, ""]);
    // The second case is `--lock $NAME` with an empty variable, so "--" becomes the name. The third has an empty
    // command.
    for (const words of [["--lock=free"], ["--lock", "--"], ["--lock=free", "--", ""]]) {
      const unclear = await run("exec", ...words, "echo", "ran");
      assert.deepEqual([unclear.code, unclear.stdout], [128, ""]);
    }
  });

  test("exec --once-per runs a command on one machine, on the next one if it fails there, and is silent on the others", async () => {
    const before = await lock(store, "job");
    const script = 'mkdir "$0" 2>/dev/null && exit 7; echo ran';
    const job = ["exec", "--once-per=1d", "--lock=job", "--", "sh", "-c", script, join(server.directory, "tried")];
    const machines = Promise.all([run(...job), run(...job), run(...job)]);
    // Wait until all commands are queued before the work starts.
    while ((await store.count("job/")) < 4);
    await before.close();
    const ends = (await machines).map(({ code, stdout, stderr }) => [code, stdout, stderr]);
    assert.deepEqual(ends.sort(), [
      [0, "", ""],
      [0, "ran\n", ""],
      [7, "", ""],
    ]);
    const { value, lease } = await store.get("__job/last-run");
    assert.match(value!, /"ended":"20.*Z","by":".*process \d+/);
    assert.equal(lease, 0n);
    const asked = await run("exec", "--verbose", ...job.slice(1));
    assert.deepEqual([asked.code, asked.stdout], [0, ""]);
    assert.match(asked.stderr, /^quorate exec: nothing to do: __job\/last-run says that it was done at 20/);
    assert.equal((await run("exec", "--once-per=1x", "--lock=job", "--", "echo", "ran")).code, 128);
  });

  test("a waiter blocked by ordinary keys gets one warning on stderr, and stdout still matches etcdctl's", async () => {
    for (const args of [
      ["ctl", "lock", "reports"],
      ["ctl", "elect", "reports", "me"],
    ]) {
      await store.put("reports/leader", "a secret");
      const command = start(...args);
      const [told] = await once(command.child.stderr!, "data");
      assert.match(told, /^waiting: the key "reports\/leader" is ahead since revision \d+\. It has no lease/);
      await store.delete("reports/leader");
      assert.match(await command.line(), /^reports\/[0-9a-f]+$/);
      command.child.kill("SIGINT");
      assert.equal((await command.end()).stderr, told);
    }
    await store.put("reports/leader", "17");
    const late = await run("exec", "--lock=reports", "--wait=1s", "--", "echo", "ran");
    assert.match(late.stderr, /not free in time: .*"reports\/leader"/);
  });

  test("a lock is held until SIGINT, and then released", async () => {
    const command = start("ctl", "lock", "e");
    const key = await command.line();
    assert.equal((await store.get(key)).version, 1);
    command.child.kill("SIGINT");
    assert.equal((await command.end()).code, 0);
    assert.equal((await store.get(key)).version, 0);
  });

  test("elect -l prints the leader and its proclamations, including binary ones", async () => {
    const observer = start("ctl", "elect", "-l", "f");
    const candidate = start("ctl", "elect", "f", "me");
    const lines = await candidate.lines(2);
    assert.equal(lines[1], "me");
    assert.deepEqual(await observer.lines(2), lines);
    await store.key(lines[0]!, bytes).put(Uint8Array.of(0xff));
    assert.deepEqual(await observer.lines(2), [lines[0], "\ufffd"]);
  });

  test("make-mirror copies existing keys, then follows transactions and binary data", async () => {
    const { revision } = await store.put("from/old", "1");
    const mirror = start("ctl", "make-mirror", "--prefix=from/", "--dest-prefix=to/", server.endpoint);
    const copies = store
      .watch("to/", { codec: bytes, from: revision + 1 })
      .batches()
      [Symbol.asyncIterator]() as AsyncIterator<readonly WatchEvent<Uint8Array>[]>;
    const next = async (): Promise<string[]> => {
      const events: readonly WatchEvent<Uint8Array>[] = (await copies.next()).value;
      return events.map(({ type, key, bytes: value }) => `${type} ${key} ${Buffer.from(value).toString("hex")}`);
    };
    assert.deepEqual(await next(), ["put to/old 31"]);
    await store.key("from/new", bytes).put(Uint8Array.of(0xff, 0));
    assert.deepEqual(await next(), ["put to/new ff00"]);
    await store.deleteAll("from/");
    assert.deepEqual((await next()).sort(), ["delete to/new ", "delete to/old "]);
    await mirror.stop();
    // A destination inside the source prefix would be mirrored endlessly.
    const refused = await run("ctl", "make-mirror", "--prefix=from/", "--dest-prefix=from/copy/", server.endpoint);
    assert.deepEqual([refused.code, await store.count("from/")], [128, 0]);
    assert.match(refused.stderr, /the destination is the source itself/);
  });

  test("check commands write their load, delete it, and refuse to overwrite existing keys", async () => {
    const checked = start("ctl", "check", "datascale");
    const { code, stdout, stderr } = await checked.end();
    assert.equal(code, 0, stderr);
    assert.match(
      stdout,
      /^Start data scale check .*\[20 key-value pairs.*\nPASS: Approximate system memory used : -?[\d.]+ MB\.\n$/,
    );
    assert.match(stderr, /20 \/ 20 \[-+\] 100\.00% \S+ p\/s$/);
    assert.equal(await store.count("/etcdctl-check-datascale/"), 0);
    await store.put("/etcdctl-check-perf/mine", "1");
    const refused = await run("ctl", "check", "perf");
    assert.deepEqual([refused.code, await store.count("/etcdctl-check-perf/")], [3, 1]);
  });

  test("a snapshot is saved completely, and no partial file is left", async () => {
    const path = join(server.directory, "saved.db");
    const { code, stdout } = await run("ctl", "snapshot", "save", path);
    assert.deepEqual([code, stdout.split("\n")[0]], [0, `Snapshot saved at ${path}`]);
    assert.equal(readFileSync(path).length % 512, 32);
    assert.equal(existsSync(`${path}.part`), false);
  });
});
