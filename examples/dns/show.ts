/**
 * The DNS demo: changes a name, then kills a web server that registered itself.
 *
 *     DNS client ──▶ server.ts ── watches ──▶ the store ◀── registers ── web.ts
 */
import { Resolver } from "node:dns/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Stage } from "../stage.ts";

const SERVER = join(import.meta.dirname, "server.ts");
const WEB = join(import.meta.dirname, "web.ts");

export async function show(stage: Stage): Promise<void> {
  const store = await stage.openStore();
  const port = stage.firstPort;
  const resolver = new Resolver({ timeout: 500 });
  resolver.setServers([`127.0.0.1:${port}`]);
  await stage.startServer("dns", SERVER, [`--port=${port}`]);

  for (const host of ["10.0.0.1", "10.0.0.2"]) {
    const value = JSON.stringify({ host });
    await store.put("/skydns/local/example/www", value);
    const writtenMs = performance.now();
    stage.say(`The key /skydns/local/example/www is now ${value}.`);
    await until(stage, async () => (await resolver.resolve4("www.example.local")).includes(host));
    stage.say(`www.example.local is ${host}, ${(performance.now() - writtenMs).toFixed(1)} ms later.`);
  }

  const servers = async (): Promise<string[]> => {
    const records = await resolver.resolveSrv("shop.example.local");
    return records.map(({ name, port }) => `${name}:${port}`).sort();
  };
  const first = await stage.startServer("web-1", WEB, ["web-1.shop.example.local", "127.0.0.1", String(port + 1)]);
  await stage.startServer("web-2", WEB, ["web-2.shop.example.local", "127.0.0.1", String(port + 2)]);
  await until(stage, async () => (await servers()).length === 2);
  stage.say(`shop.example.local is ${(await servers()).join(" and ")}.`);
  stage.say("web-1 is killed (kill -9).");
  first.kill("SIGKILL");
  await until(stage, async () => (await servers()).length === 1);
  stage.say(`shop.example.local is ${await servers()}.`);
  stage.say("The names stay until you press Ctrl-C.");
  await stage.untilInterrupted();
}

async function until(stage: Stage, holds: () => Promise<boolean>): Promise<void> {
  // Resolving a name that does not exist yet throws.
  while (!(await holds().catch(() => false))) await sleep(1, undefined, { signal: stage.signal });
}
