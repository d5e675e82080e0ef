/**
 * The witness stores of a member or a command. Each location has its own worker process (witness-worker.ts), so a
 * location that hangs does not block another. A worker starts at the first operation and stays while it is in use,
 * because a failover cannot wait for a process to start. If it dies or hangs, the next operation starts another.
 */
import type { BackupSettings } from "@quorate/health";
import type { WitnessStoreAt } from "@quorate/lifecycle/witness/store";
import { formatDuration, type Log, type Timer, type Timers } from "@quorate/platform";
import { parseDestination } from "../config/backup-destination.ts";
import { serverSideEncryptionAt } from "../config/backups.ts";
import { isAbsolutePlace } from "../config/destination-kinds.ts";
import { WorkerProcess } from "../system/worker-process.ts";
import { workerScript } from "../system/worker-scripts.ts";
import { decodeKey, decodeRecord, encodeKey, encodeRecord } from "./record-codec.ts";
import type { RegisterRequest, RegisterResponse, Registers } from "./registers.ts";

export interface WitnessStoresOptions {
  readonly timers: Timers;
  readonly log: Log;
  /** The member's backup flags. Their server-side encryption applies to a witness in the same bucket. */
  readonly backups?: BackupSettings | undefined;
}

/** If an operation takes this long, its worker is killed, and all of the worker's operations fail. */
export const OPERATION_TIMEOUT_MS = 10_000;
/** An unused worker is stopped after this time. It exceeds the interval of a member's reads at any election timeout. */
export const IDLE_TIMEOUT_MS = 300_000;
/** The maximum number of pending operations at one location. */
export const PENDING_MAX = 64;
/** With this many running workers, an idle one is stopped before another starts. */
const RUNNING_TARGET = 3;
/** These limits include killed processes that are blocked in the kernel. */
const PROCESSES_PER_LOCATION_MAX = 4;
const PROCESSES_MAX = 16;

const CLOSED = "the process is stopping";

export class WitnessStores {
  readonly #options: WitnessStoresOptions;
  /** The workers whose processes have not exited, least recently used first. */
  readonly #workers = new Set<LocationWorker>();
  #isClosed = false;

  /** Starts nothing. After the first operation, the process does not exit by itself until {@link close} is called. */
  constructor(options: WitnessStoresOptions) {
    this.#options = options;
  }

  /** Returns the store at a location. S3 is configured by the AWS_* variables of this process, as for backups. */
  readonly at: WitnessStoreAt = (location) => {
    const worker = (): LocationWorker => this.#workerAt(location);
    return {
      list: async () => (await worker().call("list")).flatMap((key) => decodeKey(key) ?? []),
      create: async (record) => worker().call("create", encodeKey(record), encodeRecord(record)),
      read: async (identity) => {
        const value = await worker().call("read", encodeKey(identity));
        return value === null ? null : decodeRecord(value);
      },
      compareAndSwap: async (expected, next) =>
        worker().call("compareAndSwap", encodeKey(expected), encodeRecord(expected), encodeRecord(next)),
      delete: async (identity) => worker().call("delete", encodeKey(identity)),
    };
  };

  /** Kills the workers without waiting for them. Pending and later operations reject. */
  close(): void {
    this.#isClosed = true;
    for (const worker of this.#workers) worker.stop(CLOSED);
  }

  #workerAt(text: string): LocationWorker {
    if (this.#isClosed) throw new Error(CLOSED);
    if (!isAbsolutePlace(text)) {
      throw new Error("a witness's location is the absolute path of a directory, or s3://BUCKET/PREFIX");
    }
    const location = parseDestination(text).text;
    const running = [...this.#workers].find((each) => each.isRunning && each.location === location);
    const worker = running ?? this.#start(location);
    this.#workers.delete(worker);
    this.#workers.add(worker);
    return worker;
  }

  #start(location: string): LocationWorker {
    const workers = [...this.#workers];
    if (workers.filter((each) => each.location === location).length >= PROCESSES_PER_LOCATION_MAX) {
      throw new Error(`${PROCESSES_PER_LOCATION_MAX} earlier attempts to reach ${location} hang, and cannot be killed`);
    }
    const running = workers.filter((each) => each.isRunning);
    if (running.length >= RUNNING_TARGET) {
      // Mistyped locations must not displace the worker of the cluster's witness.
      const idle = running.filter((each) => each.isIdle);
      (idle.find((each) => !each.hasSucceeded) ?? idle[0])?.stop("the worker is idle");
    }
    if (workers.length >= PROCESSES_MAX) throw new Error(`${PROCESSES_MAX} witness worker processes already exist`);
    const worker: LocationWorker = new LocationWorker(location, this.#options, () => this.#workers.delete(worker));
    return worker;
  }
}

interface PendingOperation {
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: Error) => void;
  readonly timer: Timer;
}

/** One worker process, and the operations that wait for it. */
class LocationWorker {
  readonly location: string;
  isRunning = true;
  hasSucceeded = false;
  readonly #options: WitnessStoresOptions;
  readonly #process: WorkerProcess<RegisterRequest, RegisterResponse>;
  readonly #pending = new Map<number, PendingOperation>();
  #nextId = 0;
  #idleTimer: Timer | null = null;

  constructor(location: string, options: WitnessStoresOptions, onExit: () => void) {
    this.location = location;
    this.#options = options;
    this.#process = new WorkerProcess({
      name: "witness worker",
      script: workerScript("witness-worker", import.meta.url),
      // By default, V8 lets the young generation grow to tens of megabytes.
      flags: ["--max-semi-space-size=1"],
      onMessage: (response) => this.#settle(response),
      onFailure: (error) => this.#fail(error),
      onExit,
    });
  }

  get isIdle(): boolean {
    return this.#pending.size === 0;
  }

  call<Method extends keyof Registers>(
    method: Method,
    ...args: Parameters<Registers[Method]>
  ): ReturnType<Registers[Method]> {
    const { location } = this;
    if (this.#pending.size >= PENDING_MAX) throw new Error(`${PENDING_MAX} operations already wait for ${location}`);
    this.#idleTimer?.cancel();
    const id = this.#nextId++;
    const timer = this.#options.timers.after(OPERATION_TIMEOUT_MS, () =>
      this.stop(`${location} did not respond within ${formatDuration(OPERATION_TIMEOUT_MS)}`),
    );
    const result = new Promise((resolve, reject) => this.#pending.set(id, { resolve, reject, timer }));
    const serverSideEncryption = serverSideEncryptionAt(location, this.#options.backups);
    this.#process.send({ id, location, serverSideEncryption, method, args });
    return result as ReturnType<Registers[Method]>;
  }

  stop(reason: string): void {
    this.isRunning = false;
    this.#process.kill(reason);
  }

  #settle({ id, result, problem }: RegisterResponse): void {
    const operation = this.#pending.get(id);
    // Node itself sends messages too, for example under --watch.
    if (operation === undefined) return;
    this.#pending.delete(id);
    operation.timer.cancel();
    if (this.isIdle)
      this.#idleTimer = this.#options.timers.after(IDLE_TIMEOUT_MS, () => this.stop("the worker is idle"));
    this.hasSucceeded ||= problem === undefined;
    if (problem === undefined) operation.resolve(result);
    else operation.reject(new Error(problem));
  }

  #fail(error: Error): void {
    // If an operation is pending, its caller reports the error.
    if (this.isRunning && this.isIdle) this.#options.log.warn("the witness worker has exited", { error });
    this.isRunning = false;
    this.#idleTimer?.cancel();
    for (const { timer, reject } of this.#pending.values()) {
      timer.cancel();
      reject(error);
    }
    this.#pending.clear();
  }
}
