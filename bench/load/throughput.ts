/** The shared harness of the throughput and latency benchmarks that differ only in their request. */
import { closedLoop, preload } from "./closed-loop.ts";
import { type Benchmark, compare, type Measurement } from "./compare.ts";
import { type Call, KEYS } from "./requests.ts";
import { withServer } from "./servers.ts";

export interface Shape extends Pick<Benchmark, "name" | "least" | "aim"> {
  /** Default: 10. */
  readonly connections?: number;
  /** The calls in flight per connection. Default: 100. */
  readonly inFlight?: number;
  readonly isTls?: boolean;
  next(): Call;
}

const WARMUP_MS = 1500;
/** A longer warm-up for a single client, whose low request rate takes longer to trigger JIT compilation. */
const WARMUP_ONE_CLIENT_MS = 10_000;
const MEASURE_MS = Number(process.env.BENCH_MEASURE_MS ?? 4000);

/** Compares the throughput of single members. With `isFilled`, each member is preloaded with all {@link KEYS}. */
export async function compareThroughput(shape: Shape, { isFilled }: { isFilled: boolean }): Promise<void> {
  const { name, least, aim, isTls = false } = shape;
  await compare({ name, least, aim, better: "higher" }, (kind) => {
    return withServer(
      kind,
      async (server) => {
        if (isFilled) await preload(server.port, KEYS);
        return measureThroughput(shape, server.port, server);
      },
      { isTls },
    );
  });
}

/** Measures throughput. For a single client, the result is the inverse of the median latency. */
export async function measureThroughput(
  { connections = 10, inFlight = 100, isTls = false, next }: Shape,
  port: number | readonly number[],
  server: { cpuSeconds(): number },
): Promise<Measurement> {
  const isOneClient = connections === 1 && inFlight === 1;
  const warmupMs = isOneClient ? WARMUP_ONE_CLIENT_MS : WARMUP_MS;
  const options = { port, connections, inFlight, isTls, warmupMs, measureMs: MEASURE_MS, server, next };
  const { perSecond, p50Ms, p99Ms, cpuMicrosPerCall } = await closedLoop(options);
  return { value: isOneClient ? 1000 / p50Ms : perSecond, unit: "/s", p50Ms, p99Ms, cpuMicrosPerCall };
}
