/**
 * Runs real clients through one gray failure, each by three routes, and records how every one of them fared.
 *
 * A client's program gets its endpoints and a prefix. It keeps PREFIX/leader alive by a lease of 20 s, watches
 * PREFIX/config, and writes again and again. It prints a line for each of these:
 *
 *   loaded          a program that starts slowly then waits for a line, before it connects
 *   wrote, failed   a write has ended
 *   saw             the watch has delivered a change
 *   error           the watch or the keep-alive has reported an error
 *   lost            the client has given its lease up
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { PutRequest, PutResponse, RangeRequest, RangeResponse } from "@quorate/api/messages";
import { freePort } from "@quorate/local-cluster/free-ports";
import { JETCD, PATRONI_VERSIONS, packageDirectory } from "../../programs/table.ts";
import type { ClusterMember, Program } from "../cluster.ts";
import { ip } from "../network.ts";
import { NODE, RunningCommand, sleep, until } from "../processes.ts";
import { pathOf, without, withoutPackage } from "../programs.ts";
import { throughElections } from "../rpc.ts";
import { goClient, withoutGoClient } from "../third-party-clients.ts";
import type { Fault } from "./faults.ts";
import { Testbed } from "./testbed.ts";

export const ROUTES = ["all endpoints", "one endpoint", "a balancer"] as const;
export type Route = (typeof ROUTES)[number];

export interface MatrixClient {
  readonly name: string;
  /** False if it can run here, else why not. */
  readonly skip: string | false;
  readonly routes: readonly Route[];
  /** True if the program prints "loaded". */
  readonly startsSlowly: boolean;
  start(options: { endpoints: string; prefix: string; directory: string }): RunningCommand;
}

/** How one client has fared by one route. */
export interface Cell {
  /** The share of its writes that succeeded in the fault's last seconds. */
  readonly writtenShare: number;
  /** True if its watch delivered changes in those seconds. */
  readonly watches: boolean;
  /** True if it still has its first lease after the fault, and knows so. */
  readonly keepsLease: boolean;
  /** True if it writes and watches after the fault. */
  readonly recovers: boolean;
  readonly errors: readonly string[];
}

/** By {@link cellName}. */
export type Matrix = ReadonlyMap<string, Cell>;

const SOURCES = join(import.meta.dirname, "clients");
/** Covers the clients' backoff after the failed connections to the sound members, and the balancer's checks. */
const WARM_UP_MS = 8000;
/** Together, these are longer than a lease. */
const REACTION_MS = 16_000;
const OBSERVATION_MS = 12_000;
const RECOVERY_MS = 20_000;
const CHANGE_EVERY_MS = 1000;

export const MATRIX_CLIENTS: readonly MatrixClient[] = [
  {
    name: "Go's client",
    skip: withoutGoClient(),
    routes: ROUTES,
    startsSlowly: false,
    start: ({ endpoints, prefix }) => new RunningCommand(goClient(), ["gray", endpoints, prefix]),
  },
  {
    name: "Quorate's client",
    skip: false,
    routes: ROUTES,
    startsSlowly: true,
    start: ({ endpoints, prefix }) => new RunningCommand(NODE, [join(SOURCES, "quorate.ts"), endpoints, prefix]),
  },
  ...PATRONI_VERSIONS.map(patroni),
  {
    name: "python-etcd3",
    skip: without("python3-etcd3"),
    routes: ["one endpoint", "a balancer"],
    startsSlowly: true,
    start: ({ endpoints, prefix }) =>
      new RunningCommand(pathOf("python3-etcd3"), [join(SOURCES, "python_etcd3.py"), endpoints, prefix]),
  },
  {
    name: "jetcd",
    skip: without("java 25.0") || withoutPackage(JETCD),
    routes: ROUTES,
    startsSlowly: true,
    start: ({ endpoints, prefix }) => {
      const flags = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", join(packageDirectory(JETCD), "*")];
      return new RunningCommand(pathOf("java"), [...flags, join(SOURCES, "Jetcd.java"), endpoints, prefix]);
    },
  },
  {
    name: "APISIX's client",
    skip: without("lua-resty-etcd"),
    routes: ROUTES,
    startsSlowly: false,
    start: ({ endpoints, prefix, directory }) => {
      const env = { ...process.env, ENDPOINTS: endpoints, PREFIX: prefix };
      return new RunningCommand(pathOf("lua-resty-etcd"), ["-p", directory, "-c", join(SOURCES, "apisix.conf")], {
        env,
      });
    },
  },
];

function patroni(version: string): MatrixClient {
  const specifier = `patroni==${version}`;
  const env = { ...process.env, PYTHONPATH: packageDirectory(specifier) };
  return {
    name: `Patroni ${version}`,
    skip: without("python3-patroni") || withoutPackage(specifier),
    routes: ROUTES,
    startsSlowly: true,
    start: ({ endpoints, prefix }) =>
      new RunningCommand(pathOf("python3-patroni"), [join(SOURCES, "patroni_loop.py"), endpoints, prefix], { env }),
  };
}

export function cellName({ name }: MatrixClient, route: Route): string {
  return `${name} with ${route}`;
}

/** Every client begins at the member that the fault hits, which is a follower. */
export function runMatrix(program: Program, fault: Fault): Promise<Matrix> {
  return Testbed.with({ programs: [program, program, program] }, async (testbed) => {
    const { cluster } = testbed;
    const sick = await cluster.follower();
    const sound = cluster.members.filter((member) => member !== sick);
    using running = new DisposableStack();

    const endpoints: Record<Route, string> = {
      "all endpoints": cluster.members.map(({ clientUrl }) => clientUrl).join(),
      "one endpoint": sick.clientUrl,
      "a balancer": `http://127.0.0.1:${await freePort()}`,
    };
    const runs = MATRIX_CLIENTS.filter(({ skip }) => skip === false)
      .flatMap((client) => client.routes.map((route) => ({ client, route })))
      .map(
        ({ client, route }, i) => new ClientRun(client, route, endpoints[route], `/service/${i}`, testbed.directory),
      );
    for (const run of runs) running.use(run);
    for (const run of runs) await run.load();

    await whileUnreachable(sound, async () => {
      running.use(await startBalancer(testbed, endpoints["a balancer"]));
      await Promise.all(runs.map((run) => run.connect()));
      using _changes = changeConfigs(sick, runs);
      await Promise.all(runs.map((run) => run.untilWatching()));
    });
    running.use(changeConfigs(sound[0]!, runs));
    await sleep(WARM_UP_MS);

    const firstLeases = await listLeases(sound[0]!);
    for (const run of runs) run.mark("fault");
    const heal = await fault(testbed, sick);
    await sleep(REACTION_MS);
    for (const run of runs) run.mark("observation");
    await sleep(OBSERVATION_MS);
    for (const run of runs) run.mark("healed");
    await heal();

    await cluster.untilHealthy();
    for (const run of runs) run.mark("healthy");
    await until("all clients recover", () => runs.every((run) => run.hasRecovered), RECOVERY_MS).catch(() => {});
    const lastLeases = await listLeases(sound[0]!);
    const keptKeys = new Set(firstLeases.keys().filter((key) => lastLeases.get(key) === firstLeases.get(key)));
    return new Map(runs.map((run) => [run.name, run.cell(keptKeys)]));
  });
}

type Moment = "fault" | "observation" | "healed" | "healthy";

/** One client by one route. */
class ClientRun implements Disposable {
  readonly name: string;
  readonly prefix: string;
  readonly #start: () => RunningCommand;
  readonly #startsSlowly: boolean;
  #command: RunningCommand | null = null;
  /** How many lines the program had printed at each moment. */
  readonly #lineCounts = new Map<Moment, number>();

  constructor(client: MatrixClient, route: Route, endpoints: string, prefix: string, directory: string) {
    this.name = cellName(client, route);
    this.prefix = prefix;
    this.#start = () => client.start({ endpoints, prefix, directory });
    this.#startsSlowly = client.startsSlowly;
  }

  async load(): Promise<void> {
    if (!this.#startsSlowly) return;
    this.#command = this.#start();
    await this.#command.untilLineStartsWith("loaded");
  }

  async connect(): Promise<void> {
    this.#command ??= this.#start();
    this.#command.write("\n");
    await this.#command.untilLineStartsWith("wrote");
  }

  async untilWatching(): Promise<void> {
    await this.#command!.untilLineStartsWith("saw");
  }

  mark(moment: Moment): void {
    this.#lineCounts.set(moment, this.#command!.printed.length);
  }

  get hasRecovered(): boolean {
    const lines = this.#lines("healthy");
    return lines.includes("saw") && (lines.includes("wrote") || lines.includes("lost"));
  }

  cell(keptKeys: ReadonlySet<string>): Cell {
    const observed = this.#lines("observation", "healed");
    const writtenCount = observed.filter((line) => line === "wrote").length;
    const failedCount = observed.filter((line) => line.startsWith("failed")).length;
    const lines = this.#lines("fault");
    return {
      writtenShare: writtenCount / Math.max(1, writtenCount + failedCount),
      watches: observed.includes("saw"),
      keepsLease: keptKeys.has(`${this.prefix}/leader`) && !lines.includes("lost"),
      recovers: this.hasRecovered,
      errors: lines.filter((line) => line.startsWith("error")),
    };
  }

  [Symbol.dispose](): void {
    void this.#command?.stop();
  }

  #lines(from: Moment, to?: Moment): string[] {
    return this.#command!.printed.slice(this.#lineCounts.get(from), to && this.#lineCounts.get(to));
  }
}

/** Makes connections from this process and its children to `members` fail at once. Their peers still reach them. */
async function whileUnreachable(members: readonly ClusterMember[], act: () => Promise<void>): Promise<void> {
  const change = (verb: "add" | "del"): void => {
    for (const { host } of members) ip("route", verb, "unreachable", host.address);
  };
  const restore = (): void => change("del");
  change("add");
  process.once("exit", restore);
  try {
    await act();
  } finally {
    process.off("exit", restore);
    restore();
  }
}

/** HAProxy passes TCP through, and checks /readyz at its default interval. It leaves open connections alone, as a Service does. */
async function startBalancer({ cluster, directory }: Testbed, url: string): Promise<RunningCommand> {
  const servers = cluster.members.map(({ name, clientUrl }) => `  server ${name} ${new URL(clientUrl).host} check`);
  const file = join(directory, "haproxy.cfg");
  const timeouts = ["  timeout connect 1s", "  timeout client 1h", "  timeout server 1h"];
  const checks = ["  option httpchk GET /readyz", "  option redispatch", "  retries 3"];
  const lines = ["global", "  maxconn 1000", "  nbthread 1", "listen members", `  bind ${new URL(url).host}`];
  writeFileSync(file, `${[...lines, "  balance roundrobin", ...timeouts, ...checks, ...servers].join("\n")}\n`);

  const balancer = new RunningCommand(pathOf("haproxy"), ["-db", "-f", file]);
  await balancer.until("only the sick member is up", () => balancer.output.match(/ is DOWN/g)?.length === 2);
  return balancer;
}

/** Changes the key that each client watches, every second. A write that fails is made up for by the next. */
function changeConfigs({ calls }: ClusterMember, runs: readonly ClientRun[]): Disposable {
  return setInterval(() => {
    for (const { prefix } of runs) {
      const request = { key: Buffer.from(`${prefix}/config`), value: Buffer.from("{}") };
      const options = { deadlineMs: performance.now() + CHANGE_EVERY_MS };
      calls.unary("etcdserverpb.KV/Put", PutRequest, PutResponse, request, options).catch(() => {});
    }
  }, CHANGE_EVERY_MS);
}

/** Returns the lease of each key. */
async function listLeases({ calls, name }: ClusterMember): Promise<Map<string, bigint>> {
  const request = { key: Buffer.from("/service/"), rangeEnd: Buffer.from("/service0") };
  const { kvs } = await throughElections(`${name} lists the keys`, (options) =>
    calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, request, options),
  );
  return new Map(kvs.map(({ key, lease }) => [Buffer.from(key).toString(), lease]));
}
