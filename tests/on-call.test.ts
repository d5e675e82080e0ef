/** What the commands, the HTTP routes and the metrics show to an on-call who is not root, and to a team, on three members. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it, test } from "node:test";
import { connect, type Store } from "@quorate/client";
import { Cluster, STABLE_LEADER } from "./harness/cluster.ts";
import {
  allocateMembers,
  CHEAP_PASSWORDS,
  type CommandResult,
  NODE,
  runQuorate,
  ServerProcess,
  until,
} from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";
import { HEALTHY, LIMITS } from "./monitoring/series.ts";
import { release, withoutReleases } from "./upgrades/release-builder.ts";

const SECRET = "the-secret-value";
const QUOTA_BYTES = 150_000;
/** Quorate 1.3.0. */
const BEFORE_LIMITS = "067a5df9c";

describe("a cluster of three teams", { timeout: 600_000 }, () => {
  const backups = mkdtempSync(join(tmpdir(), "quorate-on-call-"));
  let members: ServerProcess[] = [];
  const stores: Store[] = [];

  const urlOf = (index: number): string => `http://${members[index]!.endpoint}`;
  const as = (user: string, line: string): Promise<CommandResult> =>
    runQuorate([...line.split(" "), `--endpoints=${urlOf(0)}`, `--user=${user}:${user}`]);

  async function succeeds(user: string, line: string): Promise<string> {
    const { code, stdout, stderr } = await as(user, line);
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  }

  function storeOf(user: string, index = 0): Store {
    stores.push(connect(urlOf(index), { user, password: user, discover: false, timeout: "60s" }));
    return stores.at(-1)!;
  }

  async function manage(path: string, request: object): Promise<void> {
    const response = await fetch(`${urlOf(0)}/v3/auth/${path}`, { method: "POST", body: JSON.stringify(request) });
    assert.equal(response.status, 200, await response.text());
  }

  async function tokenOf(name: string): Promise<string> {
    const body = JSON.stringify({ name, password: name });
    const response = await fetch(`${urlOf(0)}/v3/auth/authenticate`, { method: "POST", body });
    return ((await response.json()) as { token: string }).token;
  }

  before(async () => {
    const cluster = await allocateMembers(3);
    const flags = [CHEAP_PASSWORDS, `--quota-backend-bytes=${QUOTA_BYTES}`, `--backup-to=${backups}`];
    members = await Promise.all(cluster.map((seat) => ServerProcess.quorate({ ...seat, cluster, flags })));

    const settings = { root: [], ann: ["observe"], pay: ["limit:storage=10000", "limit:watches=10"], ads: [] };
    for (const [name, own] of Object.entries(settings)) {
      await manage("role/add", { name });
      await manage("user/add", { name, password: name });
      await manage("user/grant", { user: name, role: name });
      for (const setting of own) await manage("role/grant", { name, perm: { key: btoa(`quorate:${setting}`) } });
    }
    for (const name of ["pay", "ads"]) {
      const perm = { permType: "READWRITE", key: btoa(`${name}/`), range_end: btoa(`${name}0`) };
      await manage("role/grant", { name, perm });
    }
  });
  after(async () => {
    await Promise.all(stores.map((store) => store.close()));
    await Promise.all(members.map((member) => member.dispose()));
    rmSync(backups, { recursive: true });
  });

  it("says that limits apply to nobody until authentication is on", async () => {
    const { stdout } = await runQuorate(["cluster", "status", `--endpoints=${urlOf(0)}`]);
    assert.match(stdout, /^Note: Limits or suspensions are set, but authentication is off/m);
    await manage("enable", {});
    assert.doesNotMatch((await as("root", "cluster status")).stdout, /limits-unenforced/);
  });

  it("shows a team at its limit to the on-call, in status, space and top, and stays healthy", async () => {
    const pay = storeOf("pay", 1);
    await pay.put("pay/key", SECRET.padEnd(9000));
    await assert.rejects(pay.put("pay/more", "x".repeat(2000)), /over the storage limit/);

    const status = await succeeds("ann", "cluster status");
    assert.match(
      status,
      /^Note: The role pay has reached its storage limit within the last minute, and is at 9\S* kB of 10\S* kB\./m,
    );
    assert.match(status, /^ {2}.* space --endpoints/m);
    assert.match(await succeeds("ann", "space"), /^role pay +storage +9\S* kB +10\S* kB +90 %$/m);
    assert.match(await succeeds("ann", "top"), /^role pay +storage .* 90 % +1$/m);
    assert.match(await succeeds("ann", "backup list"), /./);
  });

  it("counts a user's idle watches at all members, although it has no limit", async () => {
    for (const index of [1, 2]) {
      const ads = storeOf("ads", index);
      for (let i = 0; i < 1000 * index; i++)
        void ads
          .watch(`ads/${i}`)
          [Symbol.asyncIterator]()
          .next()
          .catch(() => {});
    }
    await until("top counts them", async () =>
      /^user ads +watches +3,000 +m3 +2,000 /m.test(await succeeds("ann", "top")),
    );
    assert.match(await succeeds("ann", "cluster status"), /Most watches: user ads, 3,000\./);
    assert.partialDeepStrictEqual(JSON.parse(await succeeds("ann", "top -w json")).holdings, [
      { limit: "watches", name: "ads", total: 3000, used: 2000, at: "m3", max: null },
    ]);
  });

  it("shows a team only its own rows, and tells it whom to ask", async () => {
    const status = await succeeds("pay", "cluster status");
    assert.match(status, /The role pay .* who may observe the cluster may run "quorate space", so ask one\.$/m);
    assert.doesNotMatch(status, /\bads\b|^ {2}\S/m);
    assert.doesNotMatch(await succeeds("ads", "cluster status"), /\bpay\b/);

    for (const command of ["top", "space"]) {
      const { code, stdout, stderr } = await as("pay", command);
      assert.equal(code, 1);
      assert.match(stdout, /^role pay +storage /m);
      assert.doesNotMatch(stdout, /\bads\b/);
      assert.match(stderr, /needs a role that may observe the cluster/);
    }
  });

  it("names only limited holders in the metrics, with the labels that the alert rules expect", async () => {
    const text = await (await fetch(`${urlOf(2)}/metrics`)).text();
    assert.match(text, /^quorate_largest_holding\{limit="watches"\} 2000$/m);
    assert.doesNotMatch(text, /"ads"/);
    for (const series of Object.keys(LIMITS)) assert.ok(series in HEALTHY && text.includes(`\n${series} `), series);
  });

  it("gives the on-call no value and no change, by any command or HTTP route", async () => {
    const commands = [
      "get pay/key",
      "history pay/key",
      "export pay/",
      "space free pay/ --yes",
      "space free --history --yes",
    ];
    for (const line of commands) {
      const { code, stdout, stderr } = await as("ann", line);
      assert.notEqual(code, 0, line);
      assert.match(stderr, /permission denied/i, line);
      assert.ok(!stdout.includes(SECRET), line);
    }
    assert.match(
      await succeeds("ann", "cluster status --security"),
      /only a user with the role root may read the list/,
    );

    const headers = { authorization: await tokenOf("ann") };
    const routes = [
      ["GET /kv/pay/key", 403],
      ["GET /kv/pay/key?history", 403],
      ["GET /kv/pay/?list", 403],
      ["PUT /kv/pay/key", 403],
      ["DELETE /kv/pay/key", 403],
      ["POST /v3/maintenance/hashkv", 403],
      ["POST /v3/quorate/certificates/list", 403],
      ["POST /v3/quorate/space/by-prefix", 200],
      ["POST /v3/quorate/traffic/top", 200],
      ["POST /v3/quorate/backups/list", 200],
      ["GET /ui/cluster.json", 200],
    ] as const;
    for (const [route, status] of routes) {
      const [method, path] = route.split(" ") as [string, string];
      const response = await fetch(urlOf(0) + path, { method, headers, body: method === "POST" ? "{}" : null });
      const text = await response.text();
      assert.equal(response.status, status, `${route}: ${text}`);
      assert.ok(![SECRET, btoa(SECRET).slice(0, 20), "insecureSettings"].some((each) => text.includes(each)), route);
    }
  });

  it("names the user whose leases fill the store, and no other team's key", async () => {
    const headers = { authorization: await tokenOf("ads") };
    const grant = async (): Promise<boolean> => {
      const response = await fetch(`${urlOf(0)}/v3/lease/grant`, { method: "POST", headers, body: '{"TTL":600}' });
      return !(await response.text()).includes("database space exceeded");
    };
    await Promise.all(
      Array.from({ length: 64 }, async () => {
        while (await grant());
      }),
    );

    const forRoot = (await as("root", "cluster status")).stdout;
    assert.match(forRoot, /leases take \d+ % of the quota, [\d,]+ of them held by user ads\./);
    assert.match(forRoot, /^ {2}.* access suspend ads /m);
    assert.doesNotMatch(forRoot, /pay\/key|space free/);
    assert.match(
      (await as("ann", "cluster status")).stdout,
      /Only a user with the role root may run "quorate access suspend ads"/,
    );

    const space = await succeeds("ann", "space");
    assert.match(space, /of that in leases, users and metadata$/m);
    assert.match(space, /^user ads +leases +[\d,]+ /m);
  });

  it("shows a suspension to whoever may observe, and to that user", async () => {
    await succeeds("root", "access suspend ads");
    for (const user of ["ann", "ads"]) {
      assert.match((await as(user, "cluster status")).stdout, /^Note: The user ads is suspended\./m);
    }
    assert.doesNotMatch((await as("pay", "cluster status")).stdout, /is suspended/);
  });
});

test("beside etcd and 1.3.0 the commands work at every member, and status says who ignores a limit", {
  skip: without("etcd 3.6") || withoutReleases(BEFORE_LIMITS),
}, async (t) => {
  const cluster = await Cluster.make({ size: 3, flags: [STABLE_LEADER, CHEAP_PASSWORDS] });
  t.after(() => cluster.dispose());
  cluster.members[0]!.program = [pathOf("etcd")];
  cluster.members[1]!.program = [NODE, release(BEFORE_LIMITS), "serve"];
  await Promise.all(cluster.members.map((member) => member.start()));
  await cluster.untilHealthy();

  const succeeds = async (line: string, index = 2): Promise<string> => {
    const endpoints = `--endpoints=${cluster.members[index]!.clientUrl}`;
    const { code, stdout, stderr } = await runQuorate([...line.split(" "), endpoints]);
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  };
  await succeeds("ctl role add pay");
  await succeeds("ctl role grant-permission pay read quorate:limit:storage=1000");
  await succeeds("ctl user add root:root");
  await succeeds("ctl auth enable");

  for (const index of [0, 1, 2]) {
    assert.match(await succeeds("top --user=root:root", index), /^role pay +storage /m);
    assert.match(await succeeds("space --user=root:root", index), /^Live /);
    const status = await succeeds("cluster status --user=root:root", index);
    assert.match(status, /do not apply to the clients of \w+ \(etcd \S+\), \w+ \(Quorate 1\.3\.0\)/);
  }
});
