/** Starts the backup worker process (backup-worker.ts) and sends it requests. */

import type { MemberRecords } from "@quorate/backups/catalog/own-cluster";
import type { Backup } from "@quorate/backups/format/backup-names";
import type { ChainLink } from "@quorate/backups/format/increment-names";
import type { SpooledIncrement } from "@quorate/backups/writing/continuous-backup";
import type { AbandonedHistory, BackupSeries } from "@quorate/health";
import type { ServerSideEncryption } from "@quorate/host/config/backups";
import type { KeysHash } from "@quorate/host/offline-tools/snapshot-file";
import { WorkerProcess } from "@quorate/host/system/worker-process";
import { workerScript } from "@quorate/host/system/worker-scripts";
import { formatDuration, type Timer, type Timers } from "@quorate/platform";
import type { EncryptionRequest } from "./backup-encryption.ts";
import type { Verdict } from "./restore-verification.ts";

/**
 * The worker's commands. `destination` is the path or URL of a backup destination. See owner-markers.ts and
 * BackupDestination for details.
 */
export interface WorkerCommands {
  /** See destination-volume.ts. */
  checkVolume(destination: string, dataDirectory: string): Promise<boolean>;
  list(destination: string): Promise<Backup[]>;
  /** Prepares the destination and then lists its backups. `records` describes the backups that this cluster wrote. */
  prepare(destination: string, clusterId: string, records: readonly BackupSeries[]): Promise<Backup[]>;
  /** For a cluster that has just begun empty and has these records: finds the backups of an earlier one. */
  findAbandoned(destination: string, clusterId: string, records: MemberRecords): Promise<AbandonedHistory | null>;
  /** Turns the database at `path` into a snapshot file, and verifies it with a test restore. */
  try(path: string, expected: KeysHash, link?: ChainLink | null): Promise<Verdict>;
  /** Like `try`, but reads the file in place, which takes little memory. */
  verify(path: string, expected: KeysHash, link?: ChainLink | null): Promise<Verdict>;
  /** Verifies and encrypts the database in the worker's SHARED_DESCRIPTOR. */
  encrypt(request: EncryptionRequest): Promise<Verdict>;
  /**
   * Reserves the name of `backup` in the destination, for the snapshot file at `path`. The name contains a timestamp in
   * seconds. If the name is taken, waits until that second has passed, and resolves with false.
   */
  claim(destination: string, path: string, backup: Backup, encryption?: ServerSideEncryption | null): Promise<boolean>;
  /** Stores the backup file in the destination. */
  put(destination: string, path: string, name: string, encryption: ServerSideEncryption | null): Promise<void>;
  /** Compresses, encrypts and stores the increment whose body is in the worker's SHARED_DESCRIPTOR. */
  putIncrement(destination: string, request: IncrementRequest, encryption: ServerSideEncryption | null): Promise<void>;
  has(destination: string, name: string): Promise<boolean>;
  release(destination: string, backup: Backup): Promise<void>;
  expire(destination: string, backup: Backup): Promise<boolean>;
}

export interface IncrementRequest extends Omit<SpooledIncrement, "increment"> {
  readonly name: string;
  /** A path on the member's disk for the finished file. */
  readonly path: string;
  /** The age recipients, or null for no encryption. */
  readonly recipients: readonly string[] | null;
}

export interface WorkerRequest {
  readonly kind: keyof WorkerCommands;
  readonly args: readonly unknown[];
}

export interface WorkerResponse {
  readonly result?: unknown;
  readonly problem?: string;
  /** True for a progress message, which is not the final response. */
  readonly isProgress?: true;
}

/**
 * Sends one request to the worker; calls must not overlap. Rejects if the command fails, the worker exits, or it
 * neither responds nor reports progress for `timeoutMs`.
 */
export type CallWorker = <Kind extends keyof WorkerCommands>(
  timeoutMs: number,
  kind: Kind,
  ...args: Parameters<WorkerCommands[Kind]>
) => ReturnType<WorkerCommands[Kind]>;

/**
 * The maximum number of live worker processes. A process that is blocked in the kernel survives even SIGKILL, so hung
 * workers could pile up.
 */
const PROCESSES_MAX = 4;

type BackupWorker = WorkerProcess<WorkerRequest, WorkerResponse>;

export class BackupWorkers {
  readonly #timers: Timers;
  /** The workers that have not exited yet. */
  readonly #alive = new Set<BackupWorker>();
  #isStopped = false;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /**
   * Runs `work` with a new worker process, which is killed afterwards or when `signal` is aborted. Its calls then fail
   * with the message of the signal's reason, an Error. The worker inherits the file descriptor `shared`, which stays the
   * caller's.
   */
  async with<Result>(
    work: (callWorker: CallWorker) => Promise<Result>,
    signal?: AbortSignal,
    shared?: number,
  ): Promise<Result> {
    if (this.#isStopped) throw new Error("the member is stopping");
    if (this.#alive.size >= PROCESSES_MAX)
      throw new Error(`${PROCESSES_MAX} earlier attempts still hang, and cannot be killed`);
    let onMessage = (_answer: WorkerResponse): void => {};
    let failure: WorkerResponse | null = null;
    const worker: BackupWorker = new WorkerProcess({
      name: "backup worker",
      script: workerScript("backup-worker", import.meta.url),
      shared,
      onMessage: (answer) => onMessage(answer),
      onFailure: ({ message }) => {
        failure = { problem: message };
        onMessage(failure);
      },
      onExit: () => this.#alive.delete(worker),
    });
    this.#alive.add(worker);
    const abort = (): void => worker.kill((signal!.reason as Error).message);
    signal?.addEventListener("abort", abort);

    const callWorker = async (timeoutMs: number, kind: WorkerRequest["kind"], ...args: unknown[]): Promise<unknown> => {
      const startTimer = (): Timer =>
        this.#timers.after(timeoutMs, () => worker.kill(`no answer within ${formatDuration(timeoutMs)}`));
      let timer = startTimer();
      try {
        const answered = new Promise<WorkerResponse>((resolve) => {
          onMessage = (answer) => {
            if (answer.isProgress !== true) return resolve(answer);
            timer.cancel();
            timer = startTimer();
          };
        });
        worker.send({ kind, args });
        const answer = failure ?? (await answered);
        if (answer.problem !== undefined) throw new Error(answer.problem);
        return answer.result;
      } finally {
        timer.cancel();
        onMessage = () => {};
      }
    };
    try {
      return await work(callWorker as CallWorker);
    } finally {
      signal?.removeEventListener("abort", abort);
      worker.kill("the work is done");
    }
  }

  /** Kills all workers without waiting for them to exit, and prevents new ones from starting. */
  stop(): void {
    this.#isStopped = true;
    for (const worker of this.#alive) worker.kill("the member is stopping");
  }
}
