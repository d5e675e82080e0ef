/**
 * Measures the CPU time of a start, until the first response and in the seconds after it. This matters where several
 * members share CPUs or start together. Two rows measure a nearly empty data directory, and one a new member.
 */

import { sleep } from "./load/closed-loop.ts";
import { overlapped, rowsOf, type WhileIdle } from "./load/compare.ts";
import { untilQuiet } from "./load/idle.ts";
import { type ServerKind, withServer } from "./load/servers.ts";
import { ROUNDS, scaled } from "./load/settings.ts";

/** The time after the start by which deferred startup work has finished. */
const AFTERWARDS_MS = scaled(5000);

interface Seen {
  readonly firstMs: number;
  readonly againMs: number;
  readonly laterMs: number;
}

const row = rowsOf(await overlapped(ROUNDS, ROUNDS, measure));
await row("CPU of a first start", 0.2, (each) => each.firstMs, " ms");
await row("CPU of a start", 0.2, (each) => each.againMs, " ms", { bound: 200 });
await row("CPU of a start and the 5 s after it", 0.2, (each) => each.laterMs, " ms");

function measure(kind: ServerKind, whileIdle: WhileIdle): Promise<Seen> {
  return withServer(kind, async (server) => {
    const cpuMs = (): number => server.cpuSeconds() * 1000;
    const cpuMsAfterwards = async (): Promise<number> => {
      const later = sleep(AFTERWARDS_MS).then(cpuMs);
      await untilQuiet([server]);
      return whileIdle(() => later);
    };
    const firstMs = cpuMs();
    await cpuMsAfterwards();
    await server.restart();
    return { firstMs, againMs: cpuMs(), laterMs: await cpuMsAfterwards() };
  });
}
