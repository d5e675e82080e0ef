/** Our etcd3-compatible API keeps watches, leases and leadership correct under faults where npm's etcd3 does not. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { UnknownOutcomeError } from "@quorate/client";
import { nodePlatform } from "@quorate/client/machine";
import { Etcd3, type IKeyValue, isRecoverableError } from "@quorate/etcd3-api";
import { Namespace } from "../../../packages/etcd3-api/src/client.ts";
import { Pool } from "../../../packages/etcd3-api/src/pool.ts";
import { repeatWhile } from "../../harness/processes.ts";
import { endpointsOf, onBothStores } from "../test-clusters.ts";

const WRITES = 60;

/** A write that a follower has forwarded to the killed leader has an unknown outcome, which the client does not retry. */
const isLost = (error: Error): boolean => isRecoverableError(error) || error.cause instanceof UnknownOutcomeError;

onBothStores({ size: 3 }, (clusters) => {
  test("a watch, a lease and a campaign survive the loss of the Raft leader", () =>
    clusters.with(async (cluster) => {
      const client = new Etcd3({ hosts: endpointsOf(cluster) });
      const failures: Error[] = [];
      const told: IKeyValue[] = [];
      const watcher = await client.watch().prefix("log/").create();
      watcher.on("put", (kv) => told.push(kv));
      const lease = client.lease(10);
      lease.on("lost", (error) => failures.push(error));
      await lease.put("alive").value("yes");
      const campaign = client.election("job", 10).campaign("ann");
      campaign.on("error", (error) => failures.push(error));
      await campaign.wait();

      const leader = await cluster.leader();
      for (let i = 0; i < WRITES; i++) {
        await repeatWhile(isLost, `log/${i} is written`, () => client.put(`log/${i}`).value(i).exec());
        if (i === WRITES / 2) await leader.end("SIGKILL");
      }
      while (told.at(-1)?.value.toString() !== String(WRITES - 1)) await once(watcher, "data");
      const revisions = told.map((kv) => Number(kv.mod_revision));
      assert.deepEqual(
        revisions,
        [...new Set(revisions)].sort((a, b) => a - b),
      );
      assert.deepEqual([...new Set(told.map((kv) => Number(kv.value)))], [...Array(WRITES).keys()]);
      assert.deepEqual((await lease.keepaliveOnce()).TTL, "10");
      assert.equal(await client.get("alive").string(), "yes");
      assert.equal(await client.election("job").leader(), "ann");
      assert.deepEqual(failures, []);
      await campaign.resign();
      client.close();
    }));

  test("a partitioned election leader is notified before the next one is elected", () =>
    clusters.with(async (cluster) => {
      const hosts = endpointsOf(cluster);
      const machine = nodePlatform();
      const sockets: ReturnType<typeof machine.dial>[] = [];
      let isCut = false;
      const dial: typeof machine.dial = (endpoint) => {
        // This connection never responds.
        if (isCut) return new PassThrough({ read() {} }).resume();
        const socket = machine.dial(endpoint);
        sockets.push(socket);
        return socket;
      };
      const lonely = new Namespace(
        new Pool({ ...machine, dial }, { begin() {}, end() {} }, { hosts }),
        Buffer.alloc(0),
      );
      const client = new Etcd3({ hosts });

      const order: string[] = [];
      const ann = lonely.election("cut", 2).campaign("ann");
      await ann.wait();
      ann.on("error", () => order.push("ann has lost"));
      const bob = client.election("cut", 2).campaign("bob");
      bob.on("elected", () => order.push("bob leads"));
      isCut = true;
      for (const socket of sockets) socket.destroy();
      await bob.wait();
      assert.deepEqual(order, ["ann has lost", "bob leads"]);
      await bob.resign();
      lonely.pool.close();
      client.close();
    }));
});
