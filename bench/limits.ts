/**
 * Measures what limits do for the teams of a cluster, and what they cost:
 *
 *     teams   on three members, `pay` sends 500 puts a second while `ads` takes all that it can get of one thing.
 *             etcd stores the same roles, and knows no limits
 *     cost    one member's puts and reads by a user without limits, and by one who stays within all four.
 *             With BEFORE, the first rows show what a cluster without limits pays
 */
import { join } from "node:path";
import { encodeRoleSetting, LIMIT_NAMES, type Limits, PermissionType, prefixEnd } from "@quorate/api";
import { AuthUserRevokeRoleRequest } from "@quorate/api/messages";
import type { Permission } from "@quorate/auth";
import { RunningCommand } from "../tests/harness/processes.ts";
import { closedLoop, preload, sleep } from "./load/closed-loop.ts";
import { compare, rateOf } from "./load/compare.ts";
import { callOnce } from "./load/connection.ts";
import type { Greed } from "./load/greedy-team.ts";
import { OpenLoop } from "./load/open-loop.ts";
import { ALL_KEYS, KEYS, randomPut, randomRanges } from "./load/requests.ts";
import type { Measurement } from "./load/rows.ts";
import { MeasuredCluster, type MeasuredServer, withServer } from "./load/servers.ts";
import { addUser, authCall, logIn } from "./load/users.ts";

const QUOTA_BYTES = 100_000_000;
const ADS_LIMITS: Limits = { storage: 25_000_000, requests: 2000, watches: 10_000, leases: 5000 };
const UNREACHED_LIMITS: Limits = { storage: 1e12, requests: 1e9, watches: 1e9, leases: 1e9 };
const PUTS_PER_SECOND = 500;
const WARMUP_MS = 8000;
const MEASURE_MS = 10_000;

const GREEDS: Readonly<Record<Greed, string>> = {
  storage: "fills the store",
  leases: "has lost its role and grants leases",
  watches: "opens 20,000 watches",
  puts: "keeps 2,000 puts in flight",
};

const part = process.argv[2];
if (part !== "cost") {
  for (const [greed, what] of Object.entries(GREEDS) as [Greed, string][]) {
    const name = `a team's p99 while another ${what}`;
    await compare({ name, least: 0.5, better: "lower" }, (kind) =>
      MeasuredCluster.with(kind, (cluster) => measureNeighbor(cluster, greed), { quotaBytes: QUOTA_BYTES }),
    );
  }
}
if (part !== "teams") {
  for (const what of ["put", "range"] as const) {
    for (const [user, limits] of Object.entries({ "without limits": {}, "within four limits": UNREACHED_LIMITS })) {
      const name = `${what} by a user ${user}, 10 connections x 100`;
      await compare({ name, least: 2, better: "higher" }, (kind) =>
        withServer(kind, (server) => measureCost(server, what, limits)),
      );
    }
  }
}

/** Measures the puts of `pay` alone, and then from the moment at which `ads` has begun. */
async function measureNeighbor({ members }: MeasuredCluster, greed: Greed): Promise<Measurement> {
  const ports = members.map(({ port }) => port);
  const port = ports[0]!;
  const ads = Buffer.from("ads/");
  await addUser(port, "root", []);
  await addUser(port, "pay", permissionsOf(ALL_KEYS, {}));
  await addUser(port, "ads", permissionsOf({ key: ads, rangeEnd: prefixEnd(ads) }, ADS_LIMITS));
  if (greed === "leases") {
    await callOnce(port, authCall("UserRevokeRole", AuthUserRevokeRoleRequest.encode({ name: "ads", role: "ads" })));
  }
  await callOnce(port, authCall("AuthEnable"));
  const [payToken, adsToken] = [await logIn(port, "pay"), await logIn(port, "ads")];

  const load = new OpenLoop(ports, PUTS_PER_SECOND, { token: payToken });
  try {
    await sleep(WARMUP_MS);
    const alone = await latencyOf(load);

    const args = [join(import.meta.dirname, "load/greedy-team.ts"), greed, adsToken, ...ports.map(String)];
    using team = new RunningCommand(process.execPath, args);
    await team.line();
    const beside = await latencyOf(load);

    const details = {
      "% of its p99 alone": Math.round((100 * beside.p99Ms) / alone.p99Ms),
      "puts failed": load.failed,
    };
    return { value: beside.p99Ms, unit: " ms", details };
  } finally {
    load.stop();
  }
}

async function latencyOf(load: OpenLoop): Promise<{ p99Ms: number }> {
  load.forget();
  await sleep(MEASURE_MS);
  const sorted = Float64Array.from(load.acknowledged, ({ begunMs, atMs }) => atMs - begunMs).sort();
  return { p99Ms: sorted[Math.floor(0.99 * sorted.length)] ?? Number.NaN };
}

async function measureCost(server: MeasuredServer, what: "put" | "range", limits: Limits): Promise<Measurement> {
  const { port } = server;
  await preload(port, KEYS, 100);
  await addUser(port, "root", []);
  await addUser(port, "pay", permissionsOf(ALL_KEYS, limits));
  await callOnce(port, authCall("AuthEnable"));

  const next = what === "put" ? randomPut : randomRanges();
  const token = await logIn(port, "pay");
  const load = { port, connections: 10, inFlight: 100, warmupMs: 1500, measureMs: 4000, token, server, next };
  return { ...rateOf(await closedLoop(load)), unit: "/s" };
}

function permissionsOf(keys: Pick<Permission, "key" | "rangeEnd">, limits: Limits): Permission[] {
  const settings = LIMIT_NAMES.flatMap((name) => {
    const max = limits[name];
    return max === undefined ? [] : encodeRoleSetting({ kind: "limit", name, max });
  });
  return [{ permType: PermissionType.READWRITE, ...keys }, ...settings];
}
