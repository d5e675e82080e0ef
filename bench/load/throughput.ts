/** How many calls a second, and how long does one take? The frame of the questions that differ only in what is called. */
import { closedLoop, preload } from "./closed-loop.ts";
import { type Benchmark, compare, type Measurement } from "./compare.ts";
import { type Call, KEYS } from "./requests.ts";
import { withServer } from "./servers.ts";

export interface Shape extends Pick<Benchmark, "name" | "least" | "aim"> {
  /** Default: 10. */
  readonly connections?: number;
  /** On each connection. Default: 100. */
  readonly inFlight?: number;
  readonly isTls?: boolean;
  next(): Call;
}

const WARMUP_MS = 1500;
/** A single client makes few calls in a second, and compiled code is what is measured. */
const WARMUP_ONE_CLIENT_MS = 10_000;
const MEASURE_MS = Number(process.env.BENCH_MEASURE_MS ?? 4000);

/** Asks about one member, which has all {@link KEYS} before if `isFilled`. */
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

/** For a single client, the calls that the median allows in a second. */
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
