/**
 * Measures the cost of authentication: put and single-key read throughput for a user with a simple token and one
 * permission, as a percentage of the same server without auth. Also measures the maximum put latency at 500 puts per
 * second during a burst of 1,000 logins: ten each for a hundred users whose passwords have not been verified before.
 */

import { PermissionType } from "@quorate/api";
import { closedLoop, preload, sleep } from "./load/closed-loop.ts";
import { compare } from "./load/compare.ts";
import { callOnce } from "./load/connection.ts";
import { OpenLoop } from "./load/open-loop.ts";
import { ALL_KEYS, KEYS, randomKey, randomPut, rangeCall } from "./load/requests.ts";
import { type Measurement, median } from "./load/rows.ts";
import { type MeasuredServer, withServer } from "./load/servers.ts";
import { addUser, authCall, authenticate, logIn, userAdd } from "./load/users.ts";

/** How often auth is switched off and on. The measurements alternate because disk latency drifts within seconds. */
const TURNS = 3;
const USERS = 100;
const LOGINS = 1000;
const PUTS_PER_SECOND = 500;
const LIMIT_MS = 120_000;

const CALLS = { put: randomPut, range: () => rangeCall(randomKey()) } as const;

for (const what of ["put", "range"] as const) {
  const name = `${what} with auth on, percent of auth off, 10 connections x 100`;
  await compare({ name, least: 1, better: "higher" }, (kind) =>
    withServer(kind, (server) => measureCost(server, what)),
  );
}
const longest = `longest put while ${LOGINS.toLocaleString("en-US")} logins arrive`;
await compare({ name: longest, least: 1, better: "lower" }, (kind) => withServer(kind, measureLogins));

async function measureCost({ port }: MeasuredServer, what: "put" | "range"): Promise<Measurement> {
  await setUp(port);
  if (what === "range") await preload(port, KEYS);
  const off: number[] = [];
  const on: number[] = [];
  for (let turn = 0; turn < TURNS; turn++) {
    off.push(await perSecond(port, what, null));
    await callOnce(port, authCall("AuthEnable"));
    on.push(await perSecond(port, what, await logIn(port, "bench")));
    await callOnce(port, authCall("AuthDisable"), { limitMs: LIMIT_MS, token: await logIn(port, "root") });
  }
  return { value: (median(on) / median(off)) * 100, unit: "%", on: median(on), off: median(off) };
}

async function perSecond(port: number, what: "put" | "range", token: string | null): Promise<number> {
  const next = CALLS[what];
  const load = { port, connections: 10, inFlight: 100, warmupMs: 1000, measureMs: 3000, token, next };
  return (await closedLoop(load)).perSecond;
}

async function measureLogins({ port }: MeasuredServer): Promise<Measurement> {
  await setUp(port);
  for (let i = 0; i < USERS; i++) await callOnce(port, userAdd(`u${i}`, `password${i}`));
  await callOnce(port, authCall("AuthEnable"));
  const load = new OpenLoop([port], PUTS_PER_SECOND, { token: await logIn(port, "bench") });
  await sleep(2000);
  const quietMs = longestOf(load);
  load.forget();
  const startedMs = performance.now();
  let n = 0;
  const { failures } = await closedLoop({
    port,
    connections: 10,
    inFlight: LOGINS / 10,
    warmupMs: 0,
    measureMs: 1,
    total: LOGINS,
    // etcd rejects some logins when it cannot verify them in time.
    toleratesFailures: true,
    next: () => {
      const user = n++ % USERS;
      return authenticate(`u${user}`, `password${user}`);
    },
  });
  const loginsTookMs = performance.now() - startedMs;
  await sleep(500);
  const value = longestOf(load);
  load.stop();
  return { value, unit: " ms", quietMs, loginsTookMs, failures };
}

function longestOf(load: OpenLoop): number {
  return load.acknowledged.reduce((most, { begunMs, atMs }) => Math.max(most, atMs - begunMs), 0);
}

/** Sets up the user "bench" with read and write permission on the benchmark's keys, for when root enables auth. */
async function setUp(port: number): Promise<void> {
  await addUser(port, "root", []);
  await addUser(port, "bench", [{ permType: PermissionType.READWRITE, ...ALL_KEYS }]);
}
