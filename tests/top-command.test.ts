/** Tests `quorate top` and the finding about heavy hitters, with real members and all of their APIs. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { RangeRequest, RangeResponse } from "@quorate/api/messages";
import { connect } from "@quorate/client";
import { allocateMembers, type CommandResult, runQuorate, ServerProcess, until } from "./harness/processes.ts";
import { Calls } from "./harness/rpc.ts";

let members: ServerProcess[] = [];

before(async () => {
  const cluster = await allocateMembers(3);
  members = await Promise.all(cluster.map((seat) => ServerProcess.quorate({ ...seat, cluster })));
});
after(() => Promise.all(members.map((member) => member.dispose())));

function quorate(...args: string[]): Promise<CommandResult> {
  return runQuorate([...args, `--endpoints=${members[0]!.endpoint}`]);
}

test("calls by gRPC, JSON and keys' URLs are shown with their program, prefix and member", async () => {
  const [, second, third] = members.map(({ endpoint }) => `http://${endpoint}`);
  const body = JSON.stringify({ key: btoa("/registry/pods/default/web-0"), value: btoa("v") });
  await (await fetch(`${second}/v3/kv/put`, { method: "POST", body, headers: { "user-agent": "json/1" } })).text();
  await (
    await fetch(`${third}/kv/flags/dark`, { method: "PUT", body: "on", headers: { "user-agent": "curl/8" } })
  ).text();
  await quorate("del", "--prefix", "flags/");
  const { code, stdout } = await quorate("top", "--since=yesterday", "--limit=20");
  assert.equal(code, 0);
  assert.match(stdout, /^m3 has no statistics before /m);
  assert.match(stdout, /^json\/1 +127\.0\.0\.1 +Put +\/registry\/pods\/\* +m2 +1 .* 1$/m);
  assert.match(stdout, /^curl\/8 +127\.0\.0\.1 +Put +flags\/\* +m3 +1 .* 1$/m);
  assert.match(stdout, /^quorate del +127\.0\.0\.1 +DeleteRange +flags\/\* +m1 +1 .* 1$/m);
});

test("a client that reads 12 MB without pause is named by top, by cluster status and by a metric", async () => {
  const url = `http://${members[1]!.endpoint}`;
  const store = connect(url, { discover: false, timeout: "60s" });
  for (let i = 0; i < 12; i++) await store.put(`catalog/${i}`, "x".repeat(1e6));
  await store.close();
  const calls = new Calls(members[1]!.ports.client);
  const all = { key: Buffer.from("catalog/"), rangeEnd: Buffer.from("catalog0"), serializable: true };
  let isGreedy = true;
  const reading = Promise.all(
    [1, 2].map(async () => {
      while (isGreedy) await calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, all);
    }),
  );
  try {
    const status = await until("the metric counts it, and cluster status tells of it", async () => {
      if (!/^quorate_greedy_clients 1$/m.test(await (await fetch(`${url}/metrics`)).text())) return false;
      const { stdout } = await quorate("cluster", "status");
      return stdout.includes("is overloading") && stdout.replace(/\s+/g, " ");
    });
    assert.match(status, /"quorate-rpc" at 127\.0\.0\.1 is overloading m2: it reads \d+ MB a second, /);
    assert.match(status, /mostly by Range of "catalog\/\*"\. .* top --since 5m/);
  } finally {
    isGreedy = false;
    await reading.finally(() => calls.close());
  }
  const rowsBy = async (column: string) =>
    JSON.parse((await quorate("top", "--since=5m", `--sort=${column}`, "-w=json")).stdout).details;
  const [[reader], [writer]] = await Promise.all([rowsBy("out"), rowsBy("in")]);
  assert.deepEqual([reader.program, reader.prefix, reader.members], ["quorate-rpc", "catalog/*", ["m2"]]);
  assert.equal(Math.round(reader.bytesOut / reader.calls / 1e6), 12);
  assert.deepEqual([writer.program, writer.changes], ["top-command.test.ts", 12]);
});

test("with authentication on only root may ask, and a member that is down is named", async () => {
  for (const words of ["user add root:r", "user grant-role root root", "user add ann:a", "auth enable"]) {
    assert.equal((await quorate("ctl", ...words.split(" "))).code, 0, words);
  }
  const refused = await quorate("top", "--user=ann:a");
  assert.deepEqual([refused.code, refused.stdout], [1, ""]);
  assert.match(refused.stderr, /needs a role that may observe/);
  await members[2]!.kill("SIGTERM");
  const stdout = await until("the others answer", async () => {
    const end = await quorate("top", "--since=5m", "--limit=20", "--user=root:r", "--command-timeout=2s");
    assert.equal(end.code, 1);
    return end.stdout.startsWith("Calls at m1, m2 since") && end.stdout;
  });
  assert.match(stdout, /^m3 does not answer: .*nothing listens there/m);
  assert.match(stdout, /^quorate top +ann +127\.0\.0\.1 /m);
});
