/**
 * Measures three members with a tenth of a core each, when etcd's Go clients send three times the puts that they can
 * serve. The load is an open loop with a deadline of 5 s, so it does not ease when responses are late. Each server gets
 * three times its own capacity, which a closed loop has measured just before. Needs root and Go.
 *
 *   capacity ─▶ at capacity ─▶ a tenth ─▶ three times ─▶ a tenth for 2 s ─▶ a tenth, "afterwards"
 */
import { RunningCommand } from "../tests/harness/processes.ts";
import { compileGoClients } from "./gray-failures/clients.ts";
import { interleaved, rowsOf } from "./load/compare.ts";
import { limitCpu } from "./load/cpu-limit.ts";
import type { Figures } from "./load/rows.ts";
import { MeasuredCluster } from "./load/servers.ts";
import { ROUNDS, setting } from "./load/settings.ts";

const CORES = 0.1;
const FACTOR = setting("OVERLOAD_FACTOR", 3);
const WARMUP_SECONDS = 10;
const FIRST_IN_FLIGHT = 600;
const CAPACITY_RUNS = 3;
const CAPACITY_SECONDS = 6;
const LOAD_SECONDS = 20;
const RECOVERY_SECONDS = 2;
const LIGHT_SECONDS = 8;

/** What became of the puts that were sent in one phase. Those that were neither served nor refused have timed out. */
interface Outcomes {
  readonly sent: number;
  readonly served: number;
  /** With "too many requests". */
  readonly refused: number;
  readonly longestMs: number;
}

interface Phase {
  /** The three clients that make the load. */
  readonly heavy: Outcomes;
  /** A client that sends ten puts a second. */
  readonly quiet: Outcomes;
}

interface Run {
  /** In puts a second. */
  readonly capacity: number;
  readonly atCapacity: Phase;
  readonly overloaded: Phase;
  readonly afterwards: Phase;
  /** By their TTL in seconds, of 20 each. */
  readonly leasesLost: Readonly<Record<number, number>>;
  readonly elections: number;
}

const seen = await interleaved(ROUNDS, (kind) => MeasuredCluster.with(kind, measure, { isTls: true }));
const lower = rowsOf(seen);
const higher = rowsOf(seen, "higher");
const load = `${FACTOR} times its capacity`;

await higher(`3 members with ${CORES} cores each: capacity`, 2, ({ capacity }) => capacity, " puts/s");
await lower("at its capacity: not served", 1, ({ atCapacity }) => failuresIn(atCapacity.heavy), " %");
await higher(`at ${load}: served`, 2, servedUnderOverload, " puts/s");
await lower(`at ${load}: a quiet client not served`, 1, ({ overloaded }) => failuresIn(overloaded.quiet), " %");
await lower(
  `${RECOVERY_SECONDS} s after that load: not served`,
  1,
  ({ afterwards }) => failuresIn(afterwards.heavy),
  " %",
);

async function measure(cluster: MeasuredCluster): Promise<Run> {
  const { members } = cluster;
  const args = ["open-loop", cluster.certificateFile, ...members.map(({ place }) => place.clientUrl)];
  using clients = new RunningCommand(compileGoClients(), args, { env: { ...process.env, GOGC: "400" } });
  const ask = (line: string): Promise<string> => {
    clients.write(`${line}\n`);
    return clients.line();
  };
  await clients.line();
  await ask(`closed ${WARMUP_SECONDS} ${FIRST_IN_FLIGHT}`);

  using limits = new DisposableStack();
  for (const { pid } of members) limits.use(limitCpu(pid!, CORES));
  const { raftTerm: firstTerm } = await members[0]!.status();

  // Larger batches are cheaper, so the last run keeps about a second's worth of puts in flight.
  let capacity = 0;
  for (let run = 0; run < CAPACITY_RUNS; run++) {
    const rate = await ask(`closed ${CAPACITY_SECONDS} ${capacity || FIRST_IN_FLIGHT}`);
    capacity = Math.max(capacity, Number(rate));
  }

  const sendLoad = (seconds: number, factor: number): Promise<string> =>
    ask(`open ${seconds} ${Math.ceil(factor * capacity)}`);
  await sendLoad(LOAD_SECONDS, 1);
  await sendLoad(LIGHT_SECONDS, 0.1);
  await sendLoad(LOAD_SECONDS, FACTOR);
  await sendLoad(RECOVERY_SECONDS, 0.1);
  await sendLoad(LIGHT_SECONDS, 0.1);

  limits.dispose();
  clients.child.stdin!.end();
  const { phases, leasesLost } = JSON.parse(await clients.line());
  const [atCapacity, , overloaded, , afterwards] = phases;
  const { raftTerm } = await (await cluster.leader()).status();
  return { capacity, atCapacity, overloaded, afterwards, leasesLost, elections: Number(raftTerm - firstTerm) };
}

function failuresIn({ sent, served, longestMs }: Outcomes): Figures {
  return { value: (100 * (sent - served)) / sent, longestMs };
}

function servedUnderOverload({ capacity, overloaded: { heavy }, leasesLost, elections }: Run): Figures {
  const perSecond = heavy.served / LOAD_SECONDS;
  const timedOut = heavy.sent - heavy.served - heavy.refused;
  return {
    value: perSecond,
    details: {
      "% of its capacity": Math.round((100 * perSecond) / capacity),
      "% timed out": Math.round((100 * timedOut) / heavy.sent),
    },
    worstDetails: { "leases of 5 s lost": leasesLost[5] ?? 0, "leases of 10 s lost": leasesLost[10] ?? 0, elections },
  };
}
