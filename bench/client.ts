/**
 * Measures the client-side cost of a request for our client, npm's etcd3 and etcd's Go client, with 100 requests in
 * flight on one connection, against either server. The result is requests per second of the client's CPU time, over all
 * its threads. Also measures how many watch events per second a `for await` loop consumes.
 */

import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { goClient } from "../tests/harness/third-party-clients.ts";
import { type ClientLoad, type ClientWork, EVENTS } from "./load/client-process.ts";
import { preload } from "./load/closed-loop.ts";
import { figure, median } from "./load/rows.ts";
import { KINDS, type MeasuredServer, withServer } from "./load/servers.ts";
import { ROUNDS } from "./load/settings.ts";

const WORKS: readonly ClientWork[] = ["put", "get", "watch"];
const CLIENTS = ["quorate", "etcd3", "go"] as const;
type ClientName = (typeof CLIENTS)[number];

const go = goClient();
if (go === null) throw new Error("bench/client.ts needs Go, to build etcd's client");

function loadOf(client: ClientName, port: number, work: ClientWork): ClientLoad {
  const [program, args]: [string, string[]] =
    client === "go"
      ? [go!, ["load", `127.0.0.1:${port}`, work, work === "watch" ? "bench/key/" : "bench/client", String(EVENTS)]]
      : [process.execPath, [join(import.meta.dirname, "load/client-process.ts"), client, String(port), work]];
  return JSON.parse(execFileSync(program, args, { encoding: "utf8" })) as ClientLoad;
}

async function ask({ kind, port }: MeasuredServer): Promise<void> {
  await preload(port, EVENTS);
  for (const work of WORKS) {
    // etcd replays its history at only about 10,000 events per second, with any client.
    if (work === "watch" && kind === "etcd") continue;
    const seen: Record<ClientName, ClientLoad[]> = { quorate: [], etcd3: [], go: [] };
    for (let round = 0; round < ROUNDS; round++) {
      for (const client of CLIENTS) seen[client].push(loadOf(client, port, work));
    }
    const cells = CLIENTS.map((client) => {
      const perCpuSecond = median(seen[client].map(({ count, cpuSeconds }) => count / cpuSeconds));
      const perSecond = median(seen[client].map(({ count, seconds }) => count / seconds));
      return { perCpuSecond, text: `${figure(perCpuSecond)} (${figure(perSecond)}/s)` };
    });
    const [ours, etcd3, goClient] = cells as [(typeof cells)[0], (typeof cells)[0], (typeof cells)[0]];
    const ratios = [etcd3, goClient].map(({ perCpuSecond }) => `${figure(ours.perCpuSecond / perCpuSecond)}x`);
    console.log(`| ${[work, kind, ...cells.map(({ text }) => text), ...ratios].join(" | ")} |`);
  }
}

console.log("| work | server | Quorate's client | npm etcd3 | Go clientv3 | to etcd3 | to Go |");
console.log("| --- | --- | --- | --- | --- | --- | --- |");
for (const kind of KINDS) await withServer(kind, ask);
