/** `quorate revert` gives a model's state at random moments, beside another writer, while processes stall or are killed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RangeRequest, RangeResponse, TxnRequest, TxnResponse } from "@quorate/api/messages";
import { Prng } from "../../packages/sim/src/engine/prng.ts";
import { type Cluster, LONG_RAFT_LOG, STABLE_LEADER, withCluster } from "../harness/cluster.ts";
import { MAIN, NODE, RUN_SEED, RunningCommand, runQuorate, sleep, until } from "../harness/processes.ts";

const KEY_COUNT = 3000;
const OPERATIONS_MAX = 10;
const FAULTS = ["kill the command", "stall the leader", "kill the leader"] as const;

type State = Map<string, string>;

/** Puts or deletes every key, and resolves with the revision after that. */
async function scramble(cluster: Cluster, random: Prng, model: State): Promise<number> {
  const { calls } = await cluster.leader();
  const operations = Array.from({ length: KEY_COUNT }, (_, i) => {
    const key = Buffer.from(`app/${i}`);
    if (random.oneIn(3)) return { requestDeleteRange: { key } };

    const value = `${random.below(5)}`;
    model.set(`${key}`, value);
    return { requestPut: { key, value: Buffer.from(value) } };
  });

  const responses: Promise<TxnResponse>[] = [];
  while (operations.length > 0) {
    const success = operations.splice(0, OPERATIONS_MAX);
    responses.push(calls.unary("etcdserverpb.KV/Txn", TxnRequest, TxnResponse, { success }));
  }
  return Math.max(...(await Promise.all(responses)).map(({ header }) => header!.revision));
}

async function stateOf(cluster: Cluster): Promise<State> {
  const range = { key: Buffer.from("app/"), rangeEnd: Buffer.from("app0") };
  const { kvs } = await (await cluster.leader()).calls.unary(
    "etcdserverpb.KV/Range",
    RangeRequest,
    RangeResponse,
    range,
  );
  return new Map(kvs.map(({ key, value }) => [`${Buffer.from(key)}`, `${Buffer.from(value)}`]));
}

test("an interrupted revert keeps later writes and invents nothing, and its rerun gives the model's state", async () => {
  const flags = [LONG_RAFT_LOG, STABLE_LEADER, `--max-txn-ops=${OPERATIONS_MAX}`];
  await withCluster({ size: 3, flags }, async (cluster) => {
    const random = new Prng(RUN_SEED);
    const endpoints = `--endpoints=${cluster.members.map(({ clientUrl }) => clientUrl)}`;
    const moments: { to: string; model: State }[] = [];
    const addMoment = async (): Promise<State> => {
      const model: State = new Map();
      const revision = await scramble(cluster, random, model);
      moments.push({ to: random.oneIn(2) ? `${revision}` : new Date().toISOString(), model });
      await sleep(2);
      return model;
    };
    await addMoment();

    for (const fault of FAULTS) {
      const { to, model } = random.pick(moments);
      const before = await addMoment();
      const leader = await cluster.leader();
      const words = ["revert", "app/", `--to=${to}`, "--yes", endpoints];

      using command = new RunningCommand(NODE, [MAIN, ...words]);
      await until("the writing begins", () => /Writing after|one transaction\./.test(command.output));
      const rivals = Array.from({ length: 5 }, () => `app/${random.below(KEY_COUNT)}`);
      await Promise.all(rivals.map((key) => leader.calls.put(key, "rival")));

      if (fault === "kill the command") command.child.kill("SIGKILL");
      else if (fault === "kill the leader") await leader.end("SIGKILL");
      else process.kill(leader.pid!, "SIGSTOP");
      await command.end();

      if (leader.hasExited) await leader.start();
      else process.kill(leader.pid!, "SIGCONT");
      await cluster.untilHealthy();

      const between = await stateOf(cluster);
      for (let i = 0; i < KEY_COUNT; i++) {
        const key = `app/${i}`;
        const allowed = rivals.includes(key) ? ["rival"] : [before.get(key), model.get(key)];
        assert.ok(allowed.includes(between.get(key)), `${fault}: ${key} is ${between.get(key)}`);
      }

      const rerun = await runQuorate([...words, "--command-timeout=30s"]);
      assert.equal(rerun.code, 0, rerun.stderr);
      assert.deepEqual(await stateOf(cluster), model, fault);
    }
  });
});
