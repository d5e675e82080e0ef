/** Tests the worker's bundle in a real browser, in simulated time alone. */
import assert from "node:assert/strict";
import { before, describe, it } from "node:test";
import type { Edit } from "../../packages/sim/mutants/mutant.ts";
import { without } from "../../tests/harness/programs.ts";
import { HISTORY_MAX, LINE_LENGTH_MAX, PAUSE_MS_MAX, RUNNING_COMMANDS_MAX } from "./limits.ts";
import type { Frame, MachineAction, Request } from "./protocol.ts";
import { servePlayground } from "./testing/served-playground.ts";
import { withWorker } from "./testing/worker-driver.ts";

const IDLE_MINUTES = Number(process.env.PLAYGROUND_IDLE_MINUTES ?? 10);
const RESTORE: Request = { kind: "restore all" };

/** All members have this bug, so they agree with each other and with the revision ledger. */
const TRUNCATES_VALUES: Edit = {
  file: "mvcc/src/store/write-txn.ts",
  find: "this.#put(key, keyStart, keyEnd, value, valueStart, valueEnd, lease, null);",
  put: "this.#put(key, keyStart, keyEnd, value, valueStart, Math.min(valueEnd, valueStart + 3), lease, null);",
};

const fault = (action: MachineAction, name: string): Request => ({ kind: "machine", name, action });
const findingsOf = ({ status }: Frame): string => status.findings.map(({ title }) => title).join("\n");
const verdictOf = (frame: Frame): unknown[] => [frame.haltReason, frame.acknowledgedCount, frame.lostCount];

describe("the playground's worker", { skip: without("chromium") }, () => {
  let url: string;
  before(async () => {
    ({ url } = await servePlayground());
  });

  it("runs put, get, del and txn, and counts only what changes a key", () =>
    withWorker(url, "members", async (worker) => {
      const long = "ü€".repeat(300);
      assert.equal(await worker.enter(`etcdctl put "a key" ${long}`), "OK\n");
      assert.equal(await worker.enter('get "" --prefix'), `a key\n${long}\n`);
      assert.equal(JSON.parse(await worker.enter("get 'a key' -w json")).count, 1);
      assert.match(await worker.enter("txn -i", 'mod("a key") > "0"', "", "put b 1", "", ""), /SUCCESS\n\nOK\n$/);
      assert.match(await worker.enter("txn", 'value("b") = "2"', "", "", "get b", ""), /FAILURE\n\nb\n1\n$/);
      assert.match(await worker.enter("put b", "from stdin", { kind: "end input" }), /OK\n$/);
      assert.equal(await worker.enter("del b"), "1\n");
      assert.equal(await worker.enter("del b"), "0\n");
      assert.deepEqual(verdictOf(await worker.after(0)), [null, 4, 0]);
    }));

  it("counts a write that no member stores as it was requested", async () => {
    const faulty = await servePlayground([TRUNCATES_VALUES]);
    for (const lines of [["put b long"], ["txn", "", "put b long", "", ""]]) {
      await withWorker(faulty.url, "members", async (worker) => {
        await worker.enter("put a ok");
        await worker.enter(...lines);
        const { haltReason, acknowledgedCount, lostCount } = await worker.after(5000, { kind: "guide", step: 2 });
        assert.deepEqual([acknowledgedCount, lostCount], [2, 1]);
        assert.match(haltReason!, /nothing-lost/);
      });
    }
  });

  it("counts no loss for keys that were overwritten, deleted or expired", () =>
    withWorker(url, "witness", async (worker) => {
      const [, id] = /lease (\w+) granted/.exec(await worker.enter("lease grant 5"))!;
      await worker.enter(`put ü 1 --lease ${id}`, "put b 1", "put c 1");
      await worker.enter("put ü 2 --ignore-lease", "put b --ignore-value");
      await worker.enter("txn", 'value("b") = "2"', "", "put x 1", "", "put e 1", "del b --prefix", "del c", "");
      assert.equal(await worker.enter({ kind: "advance", byMs: 5000 }, 'del "" --from-key --prev-kv'), "1\ne\n1\n");
      const frame = await worker.after(15_000, { kind: "guide", step: 3 });
      assert.deepEqual([frame.guide.state, ...verdictOf(frame)], ["done", null, 8, 0]);
    }));

  it("runs watch, lease and lock side by side", () =>
    withWorker(url, "members", async (worker) => {
      const stopOldest = async (): Promise<string> =>
        worker.enter({ kind: "interrupt", commandId: (await worker.after(0)).commands[0]!.id });
      const [, id] = /lease (\w+) granted/.exec(await worker.enter("lease grant 3"))!;
      assert.match(await worker.enter(`lease keep-alive ${id}`, "watch k"), /keepalived/);
      assert.match(await worker.enter(`put k v --lease ${id}`), /PUT\nk\nv\n/);
      await worker.after(10_000);
      assert.match(await worker.enter(`lease timetolive ${id} --keys`), /attached keys\(\[k\]\)/);
      await stopOldest();
      assert.match(await worker.enter({ kind: "advance", byMs: 5000 }), /DELETE\nk\n/);
      await stopOldest();
      assert.match(await worker.enter("lock printer"), /^printer\//);
      assert.equal(await worker.enter("lock printer"), "");
      assert.match(await stopOldest(), /^printer\//);
    }));

  it("answers bad input with an error, and bounds it", () =>
    withWorker(url, "members", async (worker) => {
      assert.match(await worker.enter("gte a"), /unknown command/);
      assert.match(await worker.enter('put a "\\q"'), /invalid syntax/);
      assert.match(await worker.enter("lock a --ttl 99999999999999"), /too large lease TTL/);
      assert.match(await worker.enter("put a b --lease 1"), /lease not found/);
      assert.match(await worker.enter("lock a echo"), /cannot run programs/);
      assert.match(await worker.enter("get a --cacert ca.pem"), /no such file/);
      assert.match(await worker.enter("get a --command-timeout=-1s"), /deadline exceeded/);
      assert.match(await worker.enter(`put a ${"x".repeat(LINE_LENGTH_MAX)}`), /a line may have/);
      const puts = [..."abcde"].map((key) => `put ${key} ${"x".repeat(900)}`);
      assert.match(await worker.enter("txn", "", ...puts, "", ""), /request is too large/);
      assert.match(await worker.enter(...Array(RUNNING_COMMANDS_MAX + 1).fill("watch a")), /stop one first/);
      assert.match((await worker.after(0, ...Array(HISTORY_MAX).fill(""))).haltReason!, /limit of/);
    }));

  it("reads lines as people paste them", () =>
    withWorker(url, "members", async (worker) => {
      await worker.enter("put a “two words”", "put\u00a0b ‘it’s so’", 'put c "“kept” —too"', 'put d {"n":1}');
      assert.equal(
        await worker.enter("get “” —prefix --print-value-only"),
        'two words\nit’s so\n“kept” —too\n{"n":1}\n',
      );
      assert.equal(JSON.parse(await worker.enter('$ ETCDCTL_API=3 etcdctl get a --write-out="json"')).count, 1);
      assert.match(await worker.enter('put a "two words'), /quote is not closed/);
    }));

  it("suggests only the commands that it has", () =>
    withWorker(url, "members", async (worker) => {
      for (const line of ["member list", "quorate top", "compact 2"]) {
        assert.match(await worker.enter(line), /^Error: .*\nThe playground has only these commands: put, get, .*\n$/);
      }
    }));

  it("shows a key's history, and brings deleted keys back", () =>
    withWorker(url, "members", async (worker) => {
      await worker.enter("put /color green");
      await worker.enter("del /color", { kind: "advance", byMs: 0.35 });
      assert.match(
        await worker.enter("history /color", { kind: "advance", byMs: 3000 }),
        /deleted\n.*created +green\n$/,
      );
      assert.match(await worker.enter("undelete /color --since 1h", { kind: "advance", byMs: 3000 }), /--yes/);
      const undone = await worker.enter("quorate undelete /color --since 1h --yes", { kind: "advance", byMs: 3000 });
      assert.match(undone, /Put back 1 key\./);
      assert.equal(await worker.enter("get /color"), "/color\ngreen\n");
      assert.match(await worker.enter("history /color -w yaml"), /the playground has no files/);
      assert.deepEqual(verdictOf(await worker.after(0)), [null, 3, 0]);
    }));

  it("lists a level, reverts a prefix, and runs the command that takes that back", () =>
    withWorker(url, "members", async (worker) => {
      const enter = (line: string) => worker.enter(line, { kind: "advance", byMs: 3000 });
      await enter("put app/color green");
      await worker.after(30_000);
      await enter("put app/db/host one");

      const reverted = await enter("revert app/ --to 20s --yes");
      assert.equal(await enter("ls app/"), "app/color\n", reverted);

      await enter(`${reverted.trim().split("\n").at(-1)} --yes`);
      assert.equal(await enter("ls app/"), "app/color\napp/db/\n");
    }));

  it("runs the cluster status that its errors advise, and the command that status advises", () =>
    withWorker(url, "members", async (worker) => {
      assert.match(await worker.enter("quorate cluster status"), /^NAME .*\nm1 .*Everything is well/s);
      await worker.after(3000, fault("kill", "m2"));
      assert.match(await worker.enter("cluster status"), /Degraded: m2 .*quorate cluster start\n$/s);
      assert.equal(await worker.enter("quorate cluster start"), "starting: m2\n");
      assert.equal((await worker.after(5000)).status.health, "healthy");
      assert.match(await worker.enter("quorate cluster replace m2"), /"Undo faults"/);
    }));

  it("diagnoses each fault, ends a long pause, and catches up by a snapshot", () =>
    withWorker(url, "members", async (worker) => {
      assert.match(
        findingsOf(await worker.after(3000, { kind: "toggle link", ends: ["m1", "m2"] })),
        /network partition/,
      );
      assert.match(findingsOf(await worker.after(3000, RESTORE, fault("pause", "m1"))), /m1.*no answer/);
      assert.equal((await worker.after(PAUSE_MS_MAX)).status.health, "healthy");
      assert.equal((await worker.after(5000, fault("kill", "m1"))).status.health, "degraded");
      await worker.enter(
        ...Array(150)
          .fill(["put a b", { kind: "advance", byMs: 100 }])
          .flat(),
      );
      assert.equal((await worker.after(3000, fault("cut power", "m2"))).status.health, "down");
      assert.match(findingsOf(await worker.after(0, fault("kill", "m3"))), /No endpoint answers/);
      assert.deepEqual(verdictOf(await worker.after(10_000, RESTORE)), [null, 150, 0]);
      assert.equal(await worker.enter("get a --endpoints=m1:2379"), "a\nb\n");
    }));

  it("writes with one member only if the witness helps", () =>
    withWorker(url, "witness", async (worker) => {
      await worker.after(5000, fault("cut power", "witness"), fault("kill", "m1"));
      assert.match(await worker.enter("put a b --command-timeout=500ms"), /^Error/);
      const { machines } = await worker.after(10_000, fault("restore", "witness"));
      assert.equal(machines[2]!.detail, "votes only for m2");
      assert.equal(await worker.enter("put a b"), "OK\n");
    }));

  it("does not keep the members that it has killed", () =>
    withWorker(url, "members", async (worker) => {
      const restarts = Array(20)
        .fill([fault("kill", "m1"), RESTORE])
        .flat();
      await worker.send(...restarts);
      const beforeBytes = await worker.heapBytes();
      await worker.send(...restarts);
      const grownBytes = (await worker.heapBytes()) - beforeBytes;
      assert.ok(grownBytes < 5_000_000, `${grownBytes} bytes`);
    }));

  for (const topology of ["members", "witness"] as const) {
    it(`does not grow when left open (${topology})`, (context) =>
      withWorker(url, topology, async (worker) => {
        await worker.enter('watch "" --prefix', "lock a", "lock a");
        await worker.after(IDLE_MINUTES * 60_000, fault("kill", "m2"), "watch a --endpoints=m2:2379");
        const beforeBytes = await worker.heapBytes();
        const { haltReason } = await worker.after(IDLE_MINUTES * 60_000);
        const afterBytes = await worker.heapBytes();
        context.diagnostic(`${beforeBytes} bytes, and ${afterBytes} after ${IDLE_MINUTES} minutes`);
        assert.equal(haltReason, null);
        assert.ok(afterBytes - beforeBytes < 1_000_000);
      }));
  }
});
