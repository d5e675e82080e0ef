/** The shared harness of the throughput and latency benchmarks that differ only in their request. */

import { closedLoop, preload } from "./closed-loop.ts";
import { compare } from "./compare.ts";
import { type Call, KEYS } from "./requests.ts";
import type { Benchmark, Measurement } from "./rows.ts";
import { withServer } from "./servers.ts";
import { scaled, setting } from "./settings.ts";

export interface Shape extends Pick<Benchmark, "name" | "least"> {
  /** Default: 10. */
  readonly connections?: number;
  /** The calls in flight per connection. Default: 100. */
  readonly inFlight?: number;
  readonly isTls?: boolean;
  /** True to warm up for 1.5 s and measure for 4 s, instead of 1 s and 2 s. Default: false. */
  readonly isLong?: boolean;
  next(): Call;
}

const SHORT = { warmupMs: scaled(1000), measureMs: setting("BENCH_MEASURE_MS", 2000) };
const LONG = { warmupMs: scaled(1500), measureMs: setting("BENCH_MEASURE_MS", 4000) };

/** Compares the throughput of single members. With `isFilled`, each member is preloaded with all {@link KEYS}. */
export async function compareThroughput(shape: Shape, { isFilled }: { isFilled: boolean }): Promise<void> {
  const { name, least, isTls = false } = shape;
  await compare({ name, least, better: "higher" }, (kind) => {
    return withServer(
      kind,
      async (server) => {
        if (isFilled) await preload(server.port, KEYS, 100);
        return measureThroughput(shape, server.port, server);
      },
      { isTls },
    );
  });
}

/** Measures the calls completed per second. */
export async function measureThroughput(
  { connections = 10, inFlight = 100, isTls = false, isLong = false, next }: Shape,
  port: number | readonly number[],
  server: { cpuSeconds(): number },
): Promise<Measurement> {
  const isOneClient = connections === 1 && inFlight === 1;
  // A single client's low request rate would take long to trigger JIT compilation.
  if (isOneClient) await closedLoop({ port, connections: 10, inFlight: 10, isTls, ...SHORT, measureMs: 0, next });
  const options = { port, connections, inFlight, isTls, ...(isLong ? LONG : SHORT), server, next };
  const { perSecond, p50Ms, p99Ms, cpuMicrosPerCall } = await closedLoop(options);
  return { value: perSecond, unit: "/s", p50Ms, p99Ms, cpuMicrosPerCall };
}
