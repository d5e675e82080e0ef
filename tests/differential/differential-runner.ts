/**
 * Differential test: sends the same requests to etcd (the reference) and to Quorate.
 *
 *   generator ── step ──▶ both servers ──▶ responses ── compare ──▶ known state ──▶ generator
 *
 * Steps run one at a time, and each change is awaited on a watch of all keys on both servers. The known state, and so
 * the whole run, depends only on the seed.
 */
import assert from "node:assert/strict";
import {
  type CompactionRequest,
  CompactionRequest as CompactionRequestType,
  CompactionResponse,
  LeaseGrantRequest,
  LeaseGrantResponse,
  type LeaseId,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseRevokeRequest,
  LeaseRevokeResponse,
  type ResponseHeader,
  StatusRequest,
  StatusResponse,
} from "@quorate/api/messages";
import { ServerProcess, type StartOptions, until, WAIT_TIMEOUT_MS } from "../harness/processes.ts";
import { Connection, type Stream } from "./connection.ts";
import { askedOfReference, corrected, isBefore, knownDifferences, reduced } from "./known-differences.ts";
import { History, KnownState } from "./known-state.ts";
import { type Operation, operation, show, showOperation } from "./operation.ts";
import { Generator, type Step } from "./request-generator.ts";
import { type Answer, comparable, comparableHeader, decodeAnswer } from "./response-comparison.ts";
import { Seeded } from "./seeded-random.ts";
import { WatchPair } from "./watch-comparison.ts";

const COMPACT = "/etcdserverpb.KV/Compact";
const ALARM = "/etcdserverpb.Maintenance/Alarm";
const HASH_KV = "/etcdserverpb.Maintenance/HashKV";
const KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive";
/** Calls that may change the store; their headers tell its revision. */
const WRITES = ["KV/Put", "KV/DeleteRange", "KV/Txn", "Lease/LeaseRevoke"].map((name) => `/etcdserverpb.${name}`);
const SETTLE_EVERY_STEPS = 50;
const REMEMBERED_STEPS = 25;
/** Syncs change no response of a server that is never restarted, and cost CPU time at each step. */
export const UNSYNCED: StartOptions = { flags: ["--unsafe-no-fsync"] };

export type Pair<T> = readonly [T, T];

export interface DifferentialOptions {
  readonly seed: number;
  readonly steps: number;
  /** Both servers are stopped and started again after so many steps. Default: never. */
  readonly restartEvery?: number;
  /** Creates the client for a server at host:port. Default: a gRPC client. */
  readonly connect?: (endpoint: string) => Connection;
}

export class DifferentialRunner {
  readonly #options: DifferentialOptions;
  readonly #known = new KnownState();
  readonly #generator: Generator;
  readonly #steps: Steps;
  #servers: Pair<ServerProcess>;
  /** The processes of the first start, which own the directories. */
  readonly #owners: Pair<ServerProcess>;
  #connections!: Pair<Connection>;
  #watching: WatchPair[] = [];
  #history!: History;
  #keepAlive!: Pair<Stream>;

  private constructor(options: DifferentialOptions, servers: Pair<ServerProcess>) {
    this.#options = options;
    this.#steps = new Steps(options.seed);
    this.#servers = servers;
    this.#owners = servers;
    this.#generator = new Generator(new Seeded(options.seed), this.#known, (stream) => this.#watching[stream]!.ids);
  }

  /** Starts both servers, runs all steps and compares the responses. Throws at the first difference. */
  static async run(options: DifferentialOptions): Promise<void> {
    const start = options.restartEvery === undefined ? UNSYNCED : {};
    const servers = await startBoth(() => [ServerProcess.etcd(start), ServerProcess.quorate(start)]);
    const runner = new DifferentialRunner(options, servers);
    try {
      await runner.#run();
    } catch (error) {
      const { version, revision, compactRevision } = runner.#known;
      throw runner.#steps.failure(version, error, `revision ${revision}, compacted ${compactRevision}; `);
    } finally {
      for (const connection of runner.#connections ?? []) connection.close();
      await both(runner.#servers, (server) => server.dispose());
      await both(runner.#owners, (server) => server.dispose());
    }
  }

  async #run(): Promise<void> {
    const { steps, restartEvery = Number.POSITIVE_INFINITY } = this.#options;
    let isRestartDue = false;
    await this.#open();
    while (this.#steps.count < steps) {
      this.#steps.count++;
      const step = this.#generator.next();
      this.#steps.remember(step.kind === "call" ? showOperation(step.operation) : show(step));
      await this.#take(step);
      if (this.#steps.count % SETTLE_EVERY_STEPS === 0) await this.#settle();
      isRestartDue ||= this.#steps.count % restartEvery === 0;
      // Do not restart during an alarm: the server would be unhealthy and never pass the readiness check.
      if (isRestartDue && this.#generator.isFree) {
        isRestartDue = false;
        await this.#restart();
      }
    }
    await this.#settle();
    // Watches must keep delivering events after the client half-closes the stream.
    for (const pair of this.#watching) pair.halfClose();
    await this.#call(this.#generator.change());
    await this.#settle();
  }

  async #take(step: Step): Promise<void> {
    switch (step.kind) {
      case "call":
        return this.#call(step.operation);
      case "grantAnyId":
        return this.#grantAnyId(step.ttlSeconds);
      case "keepAlive":
        return this.#renew(step.id);
      case "watchCreate":
        await this.#settleCompaction();
        return this.#watching[step.stream]!.create(step.request);
      case "watchCancel":
        return this.#watching[step.stream]!.cancel(step.id);
      case "watchProgress":
        return this.#watching[step.stream]!.progress();
      case "watchNothing":
        return this.#watching[step.stream]!.sendNothing();
      default:
        return step satisfies never;
    }
  }

  async #call(op: Operation): Promise<void> {
    // Watch and hash results depend on the progress of an earlier compaction.
    const isCompaction = op.path === COMPACT;
    if (isCompaction) await History.untilWatchersAreSynced(this.#connections, this.#known);
    if (isCompaction) await this.#settle();
    // Finish a running compaction before an alarm, which would reject the request that waits for it.
    if (isCompaction || op.path === HASH_KV || op.path === ALARM) await this.#settleCompaction();
    const [theirs, ours] = await this.#ask(op);
    const right = corrected(op, theirs, this.#known.version);
    const shown = reduced(op, ours, this.#known.version);
    const [expected, actual] = [comparable(op, right, shown), comparable(op, shown, right)];
    if (expected !== actual && !this.#isKnownDifference(op, theirs, ours)) {
      assert.equal(actual, expected, showOperation(op));
    }
    if (theirs.response !== null) await this.#learn(op, theirs.response);
  }

  async #ask(op: Operation): Promise<Pair<Answer>> {
    const operations = [askedOfReference(op, this.#known.version), op] as const;
    return await both([0, 1] as const, async (side) => {
      const { path, kind, bytes } = operations[side];
      const connection = this.#connections[side];
      const ending = await (kind === "unary" ? connection.unary(path, bytes) : connection.serverStream(path, bytes));
      return decodeAnswer(operations[side], ending);
    });
  }

  #isKnownDifference(op: Operation, theirs: Answer, ours: Answer): boolean {
    return knownDifferences.some(
      (each) => isBefore(this.#known.version, each.before) && each.covers?.(op, theirs, ours),
    );
  }

  async #learn(op: Operation, response: object): Promise<void> {
    const known = this.#known;
    const request = op.requestType.decode(op.bytes);
    const { header } = response as { header?: ResponseHeader };
    if (WRITES.includes(op.path) && header!.revision > known.revision) {
      known.revision = header!.revision;
      await this.#history.reach(known.revision);
    }
    switch (op.responseType as unknown) {
      case CompactionResponse: {
        const { revision, physical } = request as CompactionRequest;
        known.compactRevision = revision;
        known.isCompactionSettled = physical;
        return;
      }
      case LeaseGrantResponse: {
        const { ID: id, TTL: ttlSeconds } = response as LeaseGrantResponse;
        known.leases.push({ id, ttlSeconds });
        return;
      }
      case LeaseRevokeResponse: {
        const { ID } = request as LeaseId;
        known.leases = known.leases.filter((each) => each.id !== ID);
        return;
      }
      default:
    }
  }

  async #grantAnyId(TTL: number): Promise<void> {
    const grant = operation("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse, { TTL });
    const answers = await this.#ask(grant);
    const [theirs, ours] = answers.map(({ response, code, message }) => {
      const { ID = 0n, TTL: granted = 0, header } = (response ?? {}) as Partial<LeaseGrantResponse>;
      return show({ code, message, isPositive: ID > 0n, granted, header: comparableHeader(header) });
    });
    assert.equal(ours, theirs, "a lease whose id the server picks");
    await both([0, 1] as const, async (side) => {
      const { ID } = answers[side].response as LeaseGrantResponse;
      const request = LeaseRevokeRequest.encode({ ID });
      const { code } = await this.#connections[side].unary("/etcdserverpb.Lease/LeaseRevoke", request);
      assert.equal(code, 0, "the revoke of a lease whose id the server picked");
    });
  }

  async #renew(ID: bigint): Promise<void> {
    const answers = await both(this.#keepAlive, async (stream) => {
      stream.send(LeaseKeepAliveRequest.encode({ ID }));
      const isThere = await stream.until(() => stream.messages.length > 0, WAIT_TIMEOUT_MS);
      assert.ok(isThere, "a keep-alive is answered");
      const response = LeaseKeepAliveResponse.decode(stream.messages.pop()!);
      return show({ ...response, header: comparableHeader(response.header) });
    });
    assert.equal(answers[1], answers[0], `the keep-alive of lease ${ID}`);
  }

  async #settle(): Promise<void> {
    for (const pair of this.#watching) await pair.settle();
  }

  /**
   * Waits for earlier compactions by repeating the last one with `physical`, which is rejected only after they have
   * finished.
   */
  async #settleCompaction(): Promise<void> {
    const { compactRevision: revision, isCompactionSettled } = this.#known;
    if (isCompactionSettled) return;
    const request = CompactionRequestType.encode({ revision, physical: true });
    await both(this.#connections, (connection) => connection.unary(COMPACT, request));
    this.#known.isCompactionSettled = true;
  }

  async #open(): Promise<void> {
    const { connect = (endpoint: string) => new Connection(endpoint) } = this.#options;
    const connections = this.#servers.map((server) => connect(server.endpoint)) as unknown as Pair<Connection>;
    this.#connections = connections;
    this.#watching = Array.from({ length: Generator.streams }, () => new WatchPair(connections, this.#known));
    this.#keepAlive = [connections[0].stream(KEEP_ALIVE), connections[1].stream(KEEP_ALIVE)];
    // etcd upgrades its storage version a few seconds after its first start.
    this.#known.version = await until("etcd's storage has etcd's version", async () => {
      const status = await connections[0].unary("/etcdserverpb.Maintenance/Status", StatusRequest.encode({}));
      const { version, storageVersion } = StatusResponse.decode(status.messages[0]!);
      return (isBefore(version, "3.7") || !isBefore(storageVersion, "3.7")) && version;
    });
    this.#history = await History.open(connections, this.#known);
  }

  /**
   * Restarts both servers: acknowledged writes survive, lease TTLs reset, and watchers are dropped. Quorate is killed,
   * but etcd is stopped gracefully, because a killed 3.4 may apply an entry twice.
   */
  async #restart(): Promise<void> {
    await this.#settle();
    await this.#settleCompaction();
    for (const connection of this.#connections) connection.close();
    this.#steps.remember("both servers are stopped and started again");
    const [theirs, ours] = this.#servers;
    await Promise.all([theirs.kill("SIGTERM"), ours.kill("SIGKILL")]);
    this.#servers = await startBoth(() => [
      ServerProcess.etcd({ directory: theirs.directory, ports: theirs.ports }),
      ServerProcess.quorate({ directory: ours.directory, ports: ours.ports }),
    ]);
    await this.#open();
  }
}

/** Counts the steps of a run and keeps the most recent ones for the failure message. */
export class Steps {
  count = 0;
  readonly #seed: number;
  readonly #recent: string[] = [];

  constructor(seed: number) {
    this.#seed = seed;
  }

  remember(text: string): void {
    this.#recent.push(`${String(this.count).padStart(6)}  ${text}`);
    if (this.#recent.length > REMEMBERED_STEPS) this.#recent.shift();
  }

  /** Returns the error for the first differing response, with replay instructions. */
  failure(version: string, cause: unknown, state = ""): Error {
    const problem = cause instanceof Error ? cause.message : String(cause);
    const lines = [
      `etcd ${version} and Quorate differ at step ${this.count} of seed ${this.#seed}: ${problem}`,
      "",
      `${state}the last steps were`,
      ...this.#recent,
      "",
      `replay with DIFFERENTIAL_SEED=${this.#seed} DIFFERENTIAL_OPS=${this.count}`,
    ];
    return new Error(lines.join("\n"), { cause });
  }
}

/** Starts both servers; if one fails, the other is stopped, because it would outlive the test. */
export async function startBoth(start: () => Pair<Promise<ServerProcess>>): Promise<Pair<ServerProcess>> {
  const [theirs, ours] = await Promise.allSettled(start());
  if (theirs.status === "fulfilled" && ours.status === "fulfilled") return [theirs.value, ours.value];
  for (const each of [theirs, ours]) if (each.status === "fulfilled") await each.value.dispose();
  throw theirs.status === "rejected" ? theirs.reason : (ours as PromiseRejectedResult).reason;
}

export async function both<From, To>(pair: Pair<From>, ask: (each: From) => Promise<To>): Promise<Pair<To>> {
  return await Promise.all([ask(pair[0]), ask(pair[1])]);
}
