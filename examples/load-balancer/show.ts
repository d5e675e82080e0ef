/**
 * The load balancer demo: servers join, crash and shut down under load.
 *
 *     clients ──▶ HAProxy ──▶ web-1, web-2, web-3 ─── register ───▶ the store
 *                    ▲                                                │
 *                    └── web.cfg, reload ── balancer ◀──── watch ─────┘
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import type { Stage } from "../stage.ts";
import { backend } from "./backend.ts";
import { Clients } from "./clients.ts";

const SERVER = join(import.meta.dirname, "server.ts");
const BALANCER = join(import.meta.dirname, "balancer.ts");
const MAIN = join(import.meta.dirname, "haproxy.cfg");

export async function show(stage: Stage): Promise<void> {
  await stage.openStore();
  const port = stage.firstPort;
  const list = join(stage.directory, "web.cfg");
  writeFileSync(list, backend("web", []));
  // Debian installs HAProxy in /usr/sbin, which is not on every user's PATH.
  process.env.PATH += ":/usr/sbin";
  const env = { ...process.env, LISTEN: `127.0.0.1:${port}` };
  const haproxy = stage.keep(
    spawn("haproxy", ["-W", "-f", MAIN, "-f", list], { stdio: ["ignore", "ignore", "pipe"], env }),
  );
  await once(haproxy, "spawn").catch((cause) => {
    throw new Error("this example needs HAProxy: sudo apt install haproxy", { cause });
  });
  await Promise.race([story(stage, port, [MAIN, list, `kill -USR2 ${haproxy.pid}`]), failureOf(haproxy)]);
}

/** Rejects with HAProxy's alerts when it exits. */
async function failureOf(haproxy: ChildProcess): Promise<never> {
  const lines = (await text(haproxy.stderr!)).split("\n");
  throw new Error(["HAProxy has ended", ...lines.filter((line) => line.startsWith("[ALERT]"))].join("\n"));
}

async function story(stage: Stage, port: number, balancerArguments: readonly string[]): Promise<void> {
  const startServer = (n: number): Promise<ChildProcess> => {
    return stage.startServer(`web-${n}`, SERVER, ["127.0.0.1", String(port + n)]);
  };
  const first = await startServer(1);
  const second = await startServer(2);
  const balancer = stage.start("balancer", BALANCER, balancerArguments);
  const untilFollowed = (): Promise<void> => stage.untilPrinted(balancer, "HAProxy has");
  await untilFollowed();

  const url = `http://localhost:${port}`;
  while (!(await fetch(url, { signal: stage.signal })).ok) await sleep(50);
  stage.say(`20 clients ask ${url} all the time from now on`);
  await using clients = new Clients(url);

  await Promise.all([startServer(3), untilFollowed()]);

  stage.say("web-1 is killed (kill -9)");
  first.kill("SIGKILL");
  await untilFollowed();

  stage.say("web-2 is asked to end (kill)");
  second.kill("SIGTERM");
  await once(second, "exit", { signal: stage.signal });

  await clients.stop();
  for (const reason of new Set(clients.lost)) stage.say(`lost: ${reason}`);
  stage.say(`${clients.answered + clients.lost.length} requests, ${clients.lost.length} lost`);
  await stage.untilInterrupted();
}
