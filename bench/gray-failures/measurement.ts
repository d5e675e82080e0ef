/**
 * Measures one scenario on one system, in a process of its own. That process has its own network namespace, so that
 * clusters cannot collide, and its own process group, which it kills when it exits or loses its parent.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { cpus } from "node:os";
import { join } from "node:path";
import { RangeRequest, RangeResponse } from "@quorate/api/messages";
import type { Cluster, Program } from "../../tests/harness/cluster.ts";
import { Testbed } from "../../tests/harness/gray/testbed.ts";
import { type CommandResult, RunningCommand, sleep } from "../../tests/harness/processes.ts";
import { throughElections } from "../../tests/harness/rpc.ts";
import { BEFORE, ETCD, QUORATE, type ServerKind } from "../load/servers.ts";
import { setting } from "../load/settings.ts";
import { startGoClients, startOwnClient } from "./clients.ts";
import type { History, Interval, Versions } from "./history.ts";
import { monitor, type Poll } from "./monitor.ts";
import { type Scenario, SURVIVED, UNHARMED } from "./scenarios.ts";

const FAULT_MS = 1000 * setting("BENCH_FAULT_SECONDS", 20);
const HEALED_MS = 1000 * setting("BENCH_HEALED_SECONDS", 6);
const WARM_UP_MS = 3000;
/** When `quorate cluster status` starts. It needs several seconds if a member does not respond. */
const STATUS_AFTER_MS = FAULT_MS / 2;
/** A measurement that takes longer hangs. */
const TIMEOUT_MS = FAULT_MS + HEALED_MS + 180_000;

export interface Task {
  readonly id: string;
  readonly kind: ServerKind;
  /** Where the members' logs are kept; null to discard them. */
  readonly logDirectory: string | null;
}

export interface Outcome {
  readonly fault: Interval;
  /** From the row's deadline until the fault ends; the last second of a fault that ends before the deadline. */
  readonly judged: Interval;
  readonly healed: Interval;
  /** What shows that the fault took effect. */
  readonly evidence: string;
  /** How idle the machine's cores were during the fault. Near 0, the figures show the machine, and not the fault. */
  readonly idlePercent: number;
  readonly histories: readonly History[];
  readonly versions: Versions;
  readonly polls: readonly Poll[];
  readonly status: CommandResult & Interval;
}

export async function measure(task: Task): Promise<Outcome> {
  const child = spawn("unshare", ["--net", process.execPath, import.meta.filename, JSON.stringify(task)], {
    stdio: ["ignore", "inherit", "inherit", "ipc"],
    serialization: "advanced",
    detached: true,
    timeout: TIMEOUT_MS,
  });
  let outcome: Outcome | undefined;
  child.once("message", (message) => {
    outcome = message as Outcome;
    child.disconnect();
  });

  await once(child, "exit");
  if (outcome === undefined) throw new Error(`${task.id} has failed on ${task.kind}`);
  return outcome;
}

function run({ id, kind, logDirectory }: Task): Promise<Outcome> {
  const scenario = [...SURVIVED, ...UNHARMED].find((each) => each.id === id)!;
  const { members = ["subject", "subject", "subject"], interceptsSyncs = false } = scenario;
  const hasWitness = scenario.hasWitness === true && kind !== "etcd";
  const programs = members.map((member) => programOf(member === "subject" ? kind : member));
  if (hasWitness) programs.pop();

  return Testbed.with({ programs, interceptsSyncs, isTls: true }, async (testbed) => {
    try {
      if (hasWitness) await addWitness(testbed, kind);
      return await observe(testbed, scenario, kind);
    } finally {
      if (logDirectory !== null) keepLogs(testbed.cluster, logDirectory);
    }
  });
}

async function observe(testbed: Testbed, scenario: Scenario, kind: ServerKind): Promise<Outcome> {
  const { cluster } = testbed;
  const leader = cluster.members[0]!;
  const victim = scenario.victim === "leader" ? leader : cluster.members[1]!;
  await cluster.lead(leader);

  const stopOwnClient = await startOwnClient(mainOf(kind), testbed, victim);
  const stopGoClients = await startGoClients<History[]>("steady", testbed);
  const polls = await monitor(cluster.members);
  await sleep(WARM_UP_MS);
  assert.equal((await cluster.leader()).name, leader.name, "the leader has changed before the fault");

  const heal = await scenario.fault(testbed, victim);
  const fromMs = Date.now();
  const idleBeforeMs = idleMs();
  const statusResult = sleep(STATUS_AFTER_MS).then(() => clusterCommand(testbed, kind, "status"));
  await sleep(FAULT_MS);
  const toMs = Date.now();
  const idlePercent = (100 * (idleMs() - idleBeforeMs)) / (toMs - fromMs);
  const evidence = await heal();

  await sleep(HEALED_MS);
  const healed = { fromMs: toMs, toMs: Date.now() };
  const [goHistories, ownHistory] = await Promise.all([stopGoClients(), stopOwnClient()]);
  const versions = await storedVersions(cluster);
  for (const { name, hasExited } of cluster.members) assert.ok(!hasExited, `${name} has exited`);

  const deadlineMs = Math.min(fromMs + 1000 * (scenario.deadlineSeconds ?? 0), toMs - 1000);
  return {
    fault: { fromMs, toMs },
    judged: { fromMs: deadlineMs, toMs },
    healed,
    evidence,
    idlePercent,
    histories: [...goHistories, ownHistory],
    versions,
    polls,
    status: await statusResult,
  };
}

/** Returns how long the average core has been idle since the machine started. */
function idleMs(): number {
  const cores = cpus();
  return cores.reduce((sum, { times }) => sum + times.idle, 0) / cores.length;
}

/** Returns the build whose command and client are used with a system. */
function mainOf(kind: ServerKind): string {
  return kind === "before" ? BEFORE : QUORATE;
}

function programOf(kind: ServerKind): Program {
  if (kind === "etcd") return [ETCD];
  const flags = kind === "quorate" ? process.env.BENCH_FLAGS?.split(" ") : undefined;
  return [process.execPath, mainOf(kind), "serve", ...(flags ?? [])];
}

async function clusterCommand(
  testbed: Testbed,
  kind: ServerKind,
  ...args: string[]
): Promise<CommandResult & Interval> {
  const endpoints = testbed.cluster.members.map(({ clientUrl }) => clientUrl);
  const flags = [`--endpoints=${endpoints.join()}`, `--cacert=${testbed.caFile}`];
  const fromMs = Date.now();
  const result = await new RunningCommand(process.execPath, [mainOf(kind), "cluster", ...args, ...flags]).end();
  return { ...result, fromMs, toMs: Date.now() };
}

async function addWitness(testbed: Testbed, kind: ServerKind): Promise<void> {
  const location = join(testbed.directory, "witness");
  mkdirSync(location);
  const { code, stdout, stderr } = await clusterCommand(testbed, kind, "witness", location);
  assert.equal(code, 0, stdout + stderr);
}

/** Asks all members, because the leases expire while one that has not yet recovered is awaited. */
async function storedVersions({ members }: Cluster): Promise<Versions> {
  const request = { key: Buffer.from("clients/"), rangeEnd: Buffer.from("clients0"), keysOnly: true };
  const reads = members.map(({ name, calls }) =>
    throughElections(`${name} lists the keys`, (options) =>
      calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, request, options),
    ),
  );
  const { kvs } = await Promise.any(reads);
  return new Map(kvs.map(({ key, version }) => [Buffer.from(key).toString(), version]));
}

function keepLogs({ members }: Cluster, directory: string): void {
  mkdirSync(directory, { recursive: true });
  for (const { name, log } of members) writeFileSync(join(directory, `${name}.log`), log);
}

if (process.argv[1] === import.meta.filename) {
  // The shell's input closes when this process is gone, even after SIGKILL.
  spawn("sh", ["-c", `read _; kill -KILL -${process.pid}`], { stdio: ["pipe", "ignore", "ignore"] });
  process.on("disconnect", () => process.exit());
  if (!process.connected) process.exit();
  process.send!(await run(JSON.parse(process.argv[2]!)));
}
