/**
 * Tests TestCluster (packages/library) with real processes: the faults that a test can inject, and that it leaves
 * nothing behind.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { AccessError, connect, LimitError } from "@quorate/client";
import type * as testing from "../packages/library/src/testing.ts";
import { libraryModule, until, WAIT_TIMEOUT_MS } from "./harness/processes.ts";
import { Calls } from "./harness/rpc.ts";

const TESTING = libraryModule("testing");
const { TestCluster }: typeof testing = await import(TESTING);
type TestMember = testing.TestMember;

/** How long to wait for an answer that is not expected. */
const IN_VAIN_MS = 300;

test("a test cluster's observer serves, can be partitioned, and does not count toward the quorum", async () => {
  await using cluster = await TestCluster.start({ members: 1, observers: 1 });
  const [member, observer] = [cluster.members[0]!, cluster.observers[0]!];
  assert.deepEqual(cluster.endpoints, [member.clientUrl]);
  assert.deepEqual(structuredClone(member), { name: "m1", clientUrl: member.clientUrl }, "a worker can be given it");
  await put(observer, "k", "before");
  await cluster.partition([observer]);
  await put(member, "k", "after");
  assert.equal(await cluster.leader(), member);
  await cluster.heal();
  assert.equal(await get(observer, "k"), "after");
});

test("a test cluster with an access file holds each user to it, at observers and after a restart too", async () => {
  const access = { roles: { pay: { write: ["pay/"], limits: { storage: "1kB" } } }, users: { shop: ["pay"] } };
  await using cluster = await TestCluster.start({ members: 1, observers: 1, access });
  await cluster.members[0]!.restart();

  for (const { clientUrl } of [...cluster.members, ...cluster.observers]) {
    await using shop = connect(clientUrl, { ...cluster.credentials("shop"), discover: false });
    await using root = connect(clientUrl, { ...cluster.credentials("root"), discover: false });
    await shop.put("pay/a", "1");
    await root.put("ads/a", "1");
    await assert.rejects(shop.get("ads/a"), AccessError);
    await assert.rejects(shop.put("pay/b", "x".repeat(2000)), LimitError);
  }
  assert.throws(() => cluster.credentials("ann"), /has no user "ann": it has shop, root/);
});

test("a test cluster refuses an access file as the command does", async () => {
  await assert.rejects(TestCluster.start({ members: 1, access: { users: { ann: ["pay"] } } }), /defines no role pay/);
  await assert.rejects(TestCluster.start({ access: { roles: new Map() } }), /roles must be a plain object/);
});

describe("a test cluster", () => {
  let cluster: testing.TestCluster;
  before(async () => {
    cluster = await TestCluster.start({ members: 3, flags: ["--max-txn-ops=7"] });
  });
  after(() => cluster?.close());

  test("has as many members as asked for, each with an endpoint, and one that leads", async () => {
    assert.deepEqual(
      cluster.members.map(({ name }) => name),
      ["m1", "m2", "m3"],
    );
    assert.deepEqual(
      cluster.endpoints,
      cluster.members.map(({ clientUrl }) => clientUrl),
    );
    assert.ok(cluster.members.includes(await cluster.leader()));
  });

  test("elects another leader when its leader is killed, and keeps what was written", async () => {
    const first = await cluster.leader();
    await put(first, "k", "before");
    await first.kill();
    const second = await cluster.leader();
    assert.notEqual(second, first);
    assert.equal(await get(second, "k"), "before");
    await put(second, "k", "after");
    await first.restart();
    assert.equal(await get(first, "k"), "after");
  });

  test("replaces a paused leader, which serves nothing until it is resumed", async () => {
    const paused = await cluster.leader();
    await paused.pause();
    await assert.rejects(get(paused, "k", { withinMs: IN_VAIN_MS }));
    const next = await cluster.leader();
    assert.notEqual(next, paused);
    await put(next, "k", "while paused");
    await paused.resume();
    assert.equal(await get(paused, "k"), "while paused");
  });

  test("elects a new leader on the majority side when its leader is partitioned, and the old one still serves stale reads", async () => {
    const alone = await cluster.leader();
    await put(alone, "k", "before the cut");
    await cluster.partition([alone]);
    const next = await cluster.leader();
    assert.notEqual(next, alone);
    await put(next, "k", "behind the cut");
    assert.equal(await get(alone, "k", { serializable: true }), "before the cut");
    await assert.rejects(put(alone, "k", "lost", IN_VAIN_MS));
    await cluster.heal();
    assert.equal(await get(alone, "k"), "behind the cut");
  });

  test("says why there is no leader, and has one again when enough members are back", async () => {
    const [a, b, c] = cluster.members as [TestMember, TestMember, TestMember];
    await a.stop();
    await b.pause();
    await assert.rejects(
      cluster.leader(),
      /2 members that reach each other are needed \(m1 killed, m2 paused, m3 running\)/,
    );
    await assert.rejects(a.pause(), /^Error: m1 cannot be paused: it does not run$/);
    // Neither has a majority yet.
    await b.kill();
    await c.restart();
    await a.restart();
    await cluster.leader();
    await b.restart();
    assert.equal(await get(b, "k"), "behind the cut");
  });

  test("rejects a partition of members that are not its own, instead of ignoring it", async () => {
    const stranger = { ...cluster.members[0]! };
    for (const group of [[stranger], [0], cluster.members[0]]) {
      await assert.rejects(cluster.partition(group as TestMember[]), /^TypeError: partition takes lists of/);
    }
  });

  test("passes flags to its members, and exposes their log output", async () => {
    assert.match(await cluster.members[0]!.log(), /--max-txn-ops=7/);
  });
});

test("an invalid cluster configuration is rejected with a clear message", async () => {
  await assert.rejects(
    TestCluster.start({ members: 8 }),
    /^RangeError: a test cluster has from 1 to 7 members, not 8$/,
  );
  const fromJavaScript = TestCluster.start as (options: unknown) => Promise<testing.TestCluster>;
  await assert.rejects(fromJavaScript(3), /^TypeError: TestCluster.start takes an object/);
  await assert.rejects(fromJavaScript({ member: 1 }), /^TypeError: there is no option member; .* members, flags/);
  await assert.rejects(fromJavaScript({ flags: "--max-txn-ops=7" }), /^TypeError: flags are a list of strings/);
  await assert.rejects(TestCluster.start({ flags: ["--name=x"] }), /^Error: a test cluster chooses --name itself/);
  await assert.rejects(TestCluster.start({ members: 1, flags: ["--nonsense"] }), /^Error: m1 exited: .*nonsense/);
});

describe("nothing is left of a test cluster", () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-leftovers-"));
  after(() => rmSync(directory, { recursive: true }));

  for (const [name, ending, kill] of [
    ["that goes out of scope", "{ await using scoped = cluster; }", null],
    ["whose test throws", "throw new Error('on purpose');", null],
    ["whose test forgets it", "", null],
    ["whose test calls process.exit", "process.exit();", null],
    ["whose test is killed", "setInterval(() => {}, 1000);", (test: ChildProcess) => test.kill("SIGKILL")],
    [
      "after Ctrl-C, which every process of the terminal hears",
      "setInterval(() => {}, 1000);",
      (test: ChildProcess) => process.kill(-test.pid!, "SIGINT"),
    ],
  ] as const) {
    test(name, async () => {
      const own = join(directory, name.replaceAll(/\W/g, "-"));
      mkdirSync(own);
      const program = `
        import { TestCluster } from ${JSON.stringify(TESTING)};
        const cluster = await TestCluster.start({ members: 1 });
        await cluster.members[0].pause();
        console.log("paused");
        ${ending}`;
      const child = spawn(process.execPath, ["--input-type=module", "--eval", program], {
        stdio: ["ignore", "pipe", "ignore"],
        env: { ...process.env, TMPDIR: own },
        detached: true,
      });
      const ended = new Promise((resolve) => child.once("close", resolve));
      await new Promise((resolve) => child.stdout.once("data", resolve));
      if (kill !== null) {
        assert.equal(processesIn(own).length, 2, "the keeper and the member");
        kill(child);
      }
      await ended;
      await until("processes and files are gone", () => processesIn(own).length === 0 && readdirSync(own).length === 0);
    });
  }

  test("whose supervisor process is killed, and the test is notified", async () => {
    const cluster = await TestCluster.start({ members: 1 });
    const member = processesIn(tmpdir()).find(({ command }) => command.includes(cluster.members[0]!.clientUrl))!;
    await cluster.members[0]!.pause();
    const home = join(member.directory, "..");
    const keeper = processesIn(tmpdir()).find((each) => each.directory === home)!;
    process.kill(keeper.pid, "SIGKILL");
    await assert.rejects(cluster.leader(), /the process that runs the test cluster has exited \(SIGKILL\)/);
    await until("the member is gone", () => processesIn(home).length === 0);
    await cluster.close();
  });
});

function put(member: TestMember, key: string, value: string, withinMs = WAIT_TIMEOUT_MS): Promise<number> {
  return ask(member, (calls) => calls.put(key, value, { deadlineMs: performance.now() + withinMs }));
}

function get(
  member: TestMember,
  key: string,
  { withinMs = WAIT_TIMEOUT_MS, serializable = false } = {},
): Promise<string | undefined> {
  return ask(member, (calls) => calls.get(key, { serializable, deadlineMs: performance.now() + withinMs }));
}

function ask<T>({ clientUrl }: TestMember, call: (calls: Calls) => Promise<T>): Promise<T> {
  const calls = new Calls(Number(new URL(clientUrl).port));
  return call(calls).finally(() => calls.close());
}

/** The processes that run in a directory or below it. */
function processesIn(directory: string): { pid: number; directory: string; command: string }[] {
  return readdirSync("/proc")
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => {
      try {
        const command = readFileSync(`/proc/${pid}/cmdline`, "utf8").replaceAll("\0", " ");
        return [{ pid: Number(pid), directory: readlinkSync(`/proc/${pid}/cwd`), command }];
      } catch {
        // The process has exited, or belongs to another user.
        return [];
      }
    })
    .filter((each) => each.directory === directory || each.directory.startsWith(`${directory}/`));
}
