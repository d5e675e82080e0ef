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
const WARMUP_MS = 3000;
/** The first seconds of `ads`, in which it uses the burst that its limit allows, count only for the longest put. */
const ONSET_MS = 2000;
const MEASURE_MS = 6000;

interface Excess {
  readonly what: string;
  readonly greed: Greed;
  /** The members that `ads` calls. Its limit on requests holds at each. */
  readonly memberCount: number;
}

const EXCESSES: readonly Excess[] = [
  { what: "fills the store", greed: "storage", memberCount: 3 },
  { what: "has lost its role and grants leases", greed: "leases", memberCount: 3 },
  { what: "opens 20,000 watches", greed: "watches", memberCount: 1 },
  { what: "keeps 2,000 puts in flight at one member", greed: "puts", memberCount: 1 },
  { what: "keeps 2,000 puts in flight at all three", greed: "puts", memberCount: 3 },
];

const part = process.argv[2];
if (part !== "cost") {
  for (const excess of EXCESSES) {
    const name = `a team's p99 while another ${excess.what}`;
    await compare({ name, least: 0.5, better: "lower" }, (kind) =>
      MeasuredCluster.with(kind, (cluster) => measureNeighbor(cluster, excess), { quotaBytes: QUOTA_BYTES }),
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

/** Measures the puts of `pay` alone, and then beside `ads`. */
async function measureNeighbor({ members }: MeasuredCluster, { greed, memberCount }: Excess): Promise<Measurement> {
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
  const payToken = await logIn(port, "pay");
  const adsToken = await logIn(port, "ads");

  const load = new OpenLoop(ports, PUTS_PER_SECOND, { token: payToken });
  try {
    await sleep(WARMUP_MS);
    const alone = await latencyOf(load, MEASURE_MS);

    const args = [
      join(import.meta.dirname, "load/greedy-team.ts"),
      greed,
      adsToken,
      ...ports.slice(0, memberCount).map(String),
    ];
    using team = new RunningCommand(process.execPath, args);
    await team.line();
    const onset = await latencyOf(load, ONSET_MS);
    const beside = await latencyOf(load, MEASURE_MS);

    const percent = Math.round((100 * beside.p99Ms) / alone.p99Ms);
    const details = { "% of its p99 alone": percent, "puts failed": load.failed };
    return { value: beside.p99Ms, unit: " ms", longestMs: Math.max(onset.longestMs, beside.longestMs), details };
  } finally {
    load.stop();
  }
}

async function latencyOf(load: OpenLoop, durationMs: number): Promise<{ p99Ms: number; longestMs: number }> {
  load.forget();
  await sleep(durationMs);
  const sorted = Float64Array.from(load.acknowledged, ({ begunMs, atMs }) => atMs - begunMs).sort();
  return { p99Ms: sorted[Math.floor(0.99 * sorted.length)] ?? 0, longestMs: sorted.at(-1) ?? 0 };
}

async function measureCost(server: MeasuredServer, what: "put" | "range", limits: Limits): Promise<Measurement> {
  const { port } = server;
  await preload(port, KEYS, 100);
  await addUser(port, "root", []);
  await addUser(port, "pay", permissionsOf(ALL_KEYS, limits));
  await callOnce(port, authCall("AuthEnable"));

  const next = what === "put" ? randomPut : randomRanges();
  const token = await logIn(port, "pay");
  const load = { port, connections: 10, inFlight: 100, warmupMs: 1000, measureMs: 3000, token, server, next };
  return { ...rateOf(await closedLoop(load)), unit: "/s" };
}

function permissionsOf(keys: Pick<Permission, "key" | "rangeEnd">, limits: Limits): Permission[] {
  const settings = LIMIT_NAMES.flatMap((name) => {
    const max = limits[name];
    return max === undefined ? [] : encodeRoleSetting({ kind: "limit", name, max });
  });
  return [{ permType: PermissionType.READWRITE, ...keys }, ...settings];
}
