/** Three teams share three members. One at a time takes all that it can get, while the others go on working. */
import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { limitNamedIn } from "@quorate/api";
import * as messages from "@quorate/api/messages";
import { connect, type Store } from "@quorate/client";
import type * as testing from "../packages/library/src/testing.ts";
import { libraryModule, runQuorate, until } from "./harness/processes.ts";
import { Calls, send } from "./harness/rpc.ts";

const { TestCluster }: typeof testing = await import(libraryModule("testing"));

const TEAMS = ["ads", "pay", "shop"];
const QUOTA_BYTES = 8_000_000;
const LIMITS = { storage: "1MB", requests: "500/s", watches: 1000, leases: 200 };

describe("teams with limits", { timeout: 120_000 }, () => {
  let cluster: testing.TestCluster;
  const stores = new Map<string, Store>();
  const connections: Calls[] = [];

  before(async () => {
    const roles = Object.fromEntries(TEAMS.map((team) => [team, { write: [`${team}/`], limits: LIMITS }]));
    const users = Object.fromEntries(TEAMS.map((team) => [team, [team]]));
    cluster = await TestCluster.start({ access: { roles, users }, flags: [`--quota-backend-bytes=${QUOTA_BYTES}`] });
    for (const team of TEAMS) stores.set(team, connect(cluster.endpoints, cluster.credentials(team)));
    for (const endpoint of cluster.endpoints) connections.push(new Calls(Number(new URL(endpoint).port)));
  });
  after(async () => {
    for (const each of [...stores.values(), ...connections]) await each.close();
    await cluster.close();
  });

  /** Returns the options of the team's raw calls, which are never retried. */
  async function logIn(team: string) {
    const { user: name, password } = cluster.credentials(team);
    const { AuthenticateRequest: request, AuthenticateResponse: response } = messages;
    const { token } = await connections[0]!.unary("etcdserverpb.Auth/Authenticate", request, response, {
      name,
      password,
    });
    return { metadata: [["token", token]] as const };
  }

  async function asRoot(...args: string[]): Promise<string> {
    const { user, password } = cluster.credentials("root");
    const { stdout } = await runQuorate([...args, `--user=${user}:${password}`, `--endpoints=${cluster.endpoints}`]);
    return stdout;
  }

  /** Runs `greed`, while the other teams write, read, watch and take leases at every member. Any error of theirs fails. */
  async function whileOthersWork<Result>(greedy: string, greed: () => Promise<Result>): Promise<Result> {
    let isDone = false;
    const work = async (team: string): Promise<void> => {
      const options = await logIn(team);
      let isLastRound = false;
      while (!isLastRound) {
        isLastRound = isDone;
        for (const calls of connections) {
          const revision = await calls.put(`${team}/work`, greedy, options);
          assert.equal(await calls.get(`${team}/work`, options), greedy);
          for await (const _event of stores.get(team)!.watch(`${team}/work`, { from: revision })) break;
        }
        await (await stores.get(team)!.lease({ ttl: "10s" })).close();
        await new Promise((resolve) => setTimeout(resolve, 50));
      }
    };
    const greedDone = greed().finally(() => {
      isDone = true;
    });
    const [result] = await Promise.all([greedDone, ...TEAMS.filter((team) => team !== greedy).map(work)]);
    return result;
  }

  /** Makes `total` calls, `inFlight` at a time, spread over the members. Counts "ok" and the limits that refused. */
  async function outcomesOf(total: number, inFlight: number, call: (calls: Calls, n: number) => Promise<unknown>) {
    const outcomes: Record<string, number> = {};
    let next = 0;
    const loop = async (): Promise<void> => {
      while (next < total) {
        const n = next++;
        const outcome = await call(connections[n % connections.length]!, n).then(
          () => "ok",
          (error: Error) => limitNamedIn(error.message) ?? error.message,
        );
        outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
      }
    };
    await Promise.all(Array.from({ length: inFlight }, loop));
    return outcomes;
  }

  it("a team that writes twice the quota stops at its storage limit, and can delete", async () => {
    const options = await logIn("ads");
    const value = Buffer.alloc(99_000);
    const put = (calls: Calls, n: number) => calls.put(`ads/blob/${n}`, value, options);
    const outcomes = await whileOthersWork("ads", () => outcomesOf((2 * QUOTA_BYTES) / 100_000, 1, put));

    assert.deepEqual(Object.keys(outcomes), ["ok", "storage"]);
    assert.ok(outcomes.ok! >= 10 && outcomes.ok! <= 12, `${outcomes.ok} puts succeeded`);
    assert.match(await asRoot("space"), /\bads\b.*1(\.0)? MB/);

    await stores.get("ads")!.deleteAll("ads/blob/");
    await connections[0]!.get("ads/work", options);
    await put(connections[0]!, 0);
  });

  it("a team that opens 20,000 watches gets its limit of them, and they are counted", async () => {
    const options = await logIn("pay");
    const reasons: string[] = [];
    const received = ({ cancelReason }: messages.WatchResponse) => void reasons.push(cancelReason);
    const stream = connections[0]!.stream(
      "etcdserverpb.Watch/Watch",
      messages.WatchResponse,
      received,
      () => {},
      options,
    );
    await whileOthersWork("pay", async () => {
      for (let n = 0; n < 20_000; n++)
        send(stream, messages.WatchRequest, { createRequest: { key: Buffer.from(`pay/idle/${n}`) } });
      await until("every watch is answered", () => reasons.length === 20_000);
    });

    assert.equal(reasons.filter((reason) => reason === "").length, LIMITS.watches);
    assert.equal(reasons.at(-1), "etcdserver: over the watches limit of user pay (1000)");
    assert.match(await asRoot("cluster", "status"), /pay.*watches|watches.*pay/);
    stream.cancel();
  });

  it("a team that keeps 2,000 puts in flight gets its rate", async () => {
    const options = await logIn("shop");
    const startedMs = performance.now();
    const put = (calls: Calls, n: number) => calls.put(`shop/flood/${n % 100}`, "x", options);
    const outcomes = await whileOthersWork("shop", () => outcomesOf(12_000, 2000, put));

    const seconds = (performance.now() - startedMs) / 1000;
    assert.deepEqual(Object.keys(outcomes).sort(), ["ok", "requests"]);
    assert.ok(outcomes.ok! <= connections.length * 500 * (1 + seconds), `${outcomes.ok} puts in ${seconds} s`);
  });

  it("a team that has lost its role, and goes on granting leases, gets a hundred", async () => {
    await asRoot("ctl", "user", "revoke-role", "ads", "ads");
    const options = await logIn("ads");
    const { LeaseGrantRequest: request, LeaseGrantResponse: response } = messages;
    const grant = () =>
      connections[0]!.unary("etcdserverpb.Lease/LeaseGrant", request, response, { TTL: 3600 }, options);
    const outcomes = await whileOthersWork("ads", async () => {
      const all = { ok: 0, leases: 0 };
      await until("the limit on leases is reached", async () => {
        const { ok = 0, leases = 0 } = await outcomesOf(50, 50, grant);
        all.ok += ok;
        all.leases += leases;
        return leases > 0;
      });
      return all;
    });

    assert.equal(outcomes.ok, 100);
    assert.match(await asRoot("cluster", "status"), /ads.*leases|leases.*ads/);
  });
});
