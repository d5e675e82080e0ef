/** Waits for servers to become idle, and measures their memory then. */
import { sleep } from "./closed-loop.ts";
import type { WhileIdle } from "./compare.ts";
import type { MeasuredServer } from "./servers.ts";
import { scaled } from "./settings.ts";

/** The wait before idle memory is measured. A member releases its write-only resources after ten seconds without writes. */
const SETTLE_MS = scaled(15_000);

/** Returns the server's memory 15 seconds from now. Other measurements go on as soon as the server is quiet. */
export async function settledMemory(
  server: MeasuredServer,
  whileIdle: WhileIdle,
): Promise<ReturnType<MeasuredServer["memory"]>> {
  const memory = sleep(SETTLE_MS).then(() => server.memory());
  await untilQuiet([server]);
  return whileIdle(() => memory);
}

/** Waits up to five seconds for the servers to finish earlier work, such as cleaning up closed watchers. */
export async function untilQuiet(servers: readonly MeasuredServer[]): Promise<void> {
  for (let look = 0; look < 50; look++) {
    const before = cpuSecondsOf(servers);
    await sleep(100);
    if (cpuSecondsOf(servers) - before < 0.025) return;
  }
}

export function cpuSecondsOf(servers: readonly MeasuredServer[]): number {
  return servers.reduce((sum, server) => sum + server.cpuSeconds(), 0);
}
