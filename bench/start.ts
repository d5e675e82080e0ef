/**
 * Measures the time from process start to the first response, and the memory usage: with an empty store, and with a
 * million keys of 256 B. The page cache is warm, as after an upgrade.
 */

import { preload } from "./load/closed-loop.ts";
import { overlapped, rowsOf, type WhileIdle } from "./load/compare.ts";
import { settledMemory } from "./load/idle.ts";
import { OpenLoop } from "./load/open-loop.ts";
import { type ServerKind, withServer } from "./load/servers.ts";
import { ROUNDS, scaled } from "./load/settings.ts";

const KEYS = scaled(1_000_000);
const PUTS_PER_TXN = 10;
const MEGABYTE = 1e6;

interface Seen {
  readonly emptyReadyMs: number;
  readonly emptyCpuMs: number;
  readonly emptyRss: number;
  readonly loadedRss: number;
  readonly restartReadyMs: number;
  readonly restartRss: number;
}

const row = rowsOf(await overlapped(ROUNDS, ROUNDS, measure));
await row("start, empty", 1, (each) => each.emptyReadyMs, " ms");
await row("start, empty: CPU", 0.2, (each) => each.emptyCpuMs, " ms");
await row("RSS idle, empty", 0.33, (each) => each.emptyRss / MEGABYTE, " MB", { bound: 90 });
await row("RSS after loading 1M keys", 1, (each) => each.loadedRss / MEGABYTE, " MB");
await row("start with 1M keys", 4, (each) => each.restartReadyMs, " ms");
await row("RSS after a restart with 1M keys", 1, (each) => each.restartRss / MEGABYTE, " MB");

function measure(kind: ServerKind, whileIdle: WhileIdle): Promise<Seen> {
  return withServer(kind, async (server) => {
    const [emptyReadyMs, emptyCpuMs] = [server.readyMs, server.cpuSeconds() * 1000];
    const emptyRss = (await settledMemory(server, whileIdle)).rssBytes;
    await preload(server.port, KEYS, PUTS_PER_TXN);
    // A store in use never goes without writes.
    const writer = new OpenLoop([server.port], 1);
    const loadedRss = (await settledMemory(server, whileIdle).finally(() => writer.stop())).rssBytes;
    await server.restart();
    const restartRss = (await settledMemory(server, whileIdle)).rssBytes;
    return { emptyReadyMs, emptyCpuMs, emptyRss, loadedRss, restartReadyMs: server.readyMs, restartRss };
  });
}
