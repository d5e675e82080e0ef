/** Tests the cluster report against simulated members. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeExchange } from "@quorate/gateway/testing";
import type { ClusterReport } from "@quorate/health";
import type { ReportOutcome } from "@quorate/host/peers/peer-client";
import { idText } from "@quorate/membership";
import { LocalMethods } from "../../../member/src/services/locks/in-process-calls.ts";
import { selfReportOf } from "../../../member/src/services/maintenance/health-report.ts";
import { AuthClient } from "../../../member/src/testing/auth-client.ts";
import { SimulatedCluster } from "../../../member/src/testing/simulated-cluster.ts";
import { clusterReportHandler } from "./cluster-report.ts";

class Console {
  readonly cluster: SimulatedCluster;
  /** The number of report requests sent to peers. */
  askedCount = 0;
  /** The outcome of report requests to peers, or null for a normal report. */
  outcome: ReportOutcome | null = null;
  /** Why test reads at peers fail, or null. */
  readProblem: string | null = null;
  readonly #reports: ReturnType<typeof clusterReportHandler>;

  constructor(cluster: SimulatedCluster) {
    const { leader, machines, platform } = cluster;
    this.cluster = cluster;
    this.#reports = clusterReportHandler(
      {
        member: leader.member,
        selfReport: () => ({ ...selfReportOf(leader.member), forRoot: "a key" }),
        testRead: async () => this.readProblem,
        askReport: async ({ id }) => {
          this.askedCount++;
          const { member } = machines.find((each) => each.id === id)!;
          return this.outcome ?? { kind: "reported", report: selfReportOf(member) };
        },
      },
      new LocalMethods([...leader.methods], platform),
      platform,
    );
  }

  async ask(headers: Record<string, string> = {}): Promise<FakeExchange> {
    const exchange = new FakeExchange("GET", "/ui/cluster.json", { headers });
    this.#reports(exchange);
    this.cluster.settle();
    await new Promise((resolve) => setImmediate(resolve));
    return exchange;
  }

  async report(): Promise<ClusterReport> {
    return JSON.parse((await this.ask()).text) as ClusterReport;
  }
}

test("a report has every member, with what the leader knows of the others", async () => {
  const console = new Console(await SimulatedCluster.serving(3));
  const { leader, followers } = console.cluster;
  const { askedId, members, alarms } = await console.report();
  assert.deepEqual([askedId, alarms], [idText(leader.id), []]);
  assert.deepEqual(
    members.map(({ name, kind, report }) => [name, kind, report?.leader]).sort(),
    ["m1", "m2", "m3"].map((name) => [name, "reported", askedId]),
  );
  const known = members.find(({ id }) => id === askedId)!.report!.followers;
  assert.deepEqual(known.map(({ id }) => id).sort(), followers.map(({ id }) => idText(id)).sort());
});

test("requests within half a second share one report", async () => {
  const console = new Console(await SimulatedCluster.serving(3));
  await console.report();
  await console.report();
  assert.equal(console.askedCount, 2);
  console.cluster.advance(500);
  await console.report();
  assert.equal(console.askedCount, 4);
});

test("an unreachable or non-Quorate member is listed as such", async () => {
  const console = new Console(await SimulatedCluster.serving(3));
  console.outcome = { kind: "unreachable", message: "connect ECONNREFUSED" };
  const silent = (await console.report()).members.filter(({ kind }) => kind === "silent");
  assert.deepEqual(
    silent.map(({ problem }) => problem),
    ["connect ECONNREFUSED", "connect ECONNREFUSED"],
  );
  console.cluster.advance(500);
  console.outcome = { kind: "foreign", etcdVersion: "3.6.0" };
  const foreign = (await console.report()).members.filter(({ kind }) => kind === "foreign");
  assert.deepEqual(
    foreign.map(({ etcdVersion }) => etcdVersion),
    ["3.6.0", "3.6.0"],
  );
});

test("a member that does not judge its own fitness has to serve a read", async () => {
  const console = new Console(await SimulatedCluster.serving(3));
  console.outcome = { kind: "foreign", etcdVersion: "3.6.0" };
  console.readProblem = "request timed out";
  const problems = (await console.report()).members.flatMap(({ readProblem }) => readProblem ?? []);
  assert.deepEqual(problems, ["request timed out", "request timed out"]);
});

test("while authentication is on, only users get a report, and only root all of it", async () => {
  const console = new Console(await SimulatedCluster.serving(1));
  const { cluster } = console;
  const users = new AuthClient({
    send: (path, type, request, call) => cluster.leader.send(path, type, request, call),
    settle: () => cluster.settle(),
  });
  users.add("u");
  users.enable();
  const refused = await console.ask();
  assert.deepEqual([refused.status, refused.text], [400, '{"code":3,"message":"etcdserver: user name is empty"}']);
  assert.match((await console.ask({ authorization: users.token! })).text, /"forRoot":"a key"/);
  const ofUser = await console.ask({ authorization: users.logIn("u") });
  assert.equal(ofUser.status, 200);
  assert.doesNotMatch(ofUser.text, /a key/);
});
