/**
 * Measures the memory and the start of one member with ten million keys of 256 B. Each server's store is loaded once,
 * which takes minutes, and each round starts a new process on it. The page cache is warm.
 */
import { preload } from "./load/closed-loop.ts";
import { overlapped, rowsOf, withEach } from "./load/compare.ts";
import { settledMemory } from "./load/idle.ts";
import { KINDS, type MeasuredServer, withServer } from "./load/servers.ts";
import { ROUNDS, scaled } from "./load/settings.ts";

const KEYS = scaled(10_000_000);
const PUTS_PER_TXN = 100;
const MEGABYTE = 1e6;

await withEach<MeasuredServer, void>(withServer, async (serverOf) => {
  for (const kind of KINDS) {
    await preload(serverOf(kind).port, KEYS, PUTS_PER_TXN);
    await serverOf(kind).stop();
  }
  const restarted = await overlapped(ROUNDS, 1, async (kind, whileIdle) => {
    const server = serverOf(kind);
    await server.restart();
    const memory = await settledMemory(server, whileIdle);
    await server.stop();
    return { ...memory, readyMs: server.readyMs };
  });
  const keys = `${KEYS / 1e6}M keys`;
  const row = rowsOf(restarted);
  const rss = `RSS after a restart with ${keys}`;
  await row(`start with ${keys}`, 4, (each) => each.readyMs, " ms");
  await row(rss, 1, (each) => each.rssBytes / MEGABYTE, " MB");
  await row(`${rss}, without mapped files`, 1, (each) => each.anonymousBytes / MEGABYTE, " MB");
});
