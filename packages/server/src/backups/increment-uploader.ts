/**
 * Takes the increments of one chain to the destination (backups/src/writing/continuous-backup.ts). An increment waits in an
 * unlinked file, from which a worker process compresses, encrypts and stores it. One worker serves
 * the whole chain, and is replaced after a failure.
 */
import { close, write } from "node:fs";
import { mkdir, rm } from "node:fs/promises";
import { promisify } from "node:util";
import { incrementName } from "@quorate/backups/format/increment-names";
import {
  BaseMissingError,
  type Done,
  type SpooledIncrement,
  type Uploader,
} from "@quorate/backups/writing/continuous-backup";
import type { BackupConfig } from "@quorate/host/config/backups";
import { openUnlinked } from "@quorate/host/system/unlinked-file";
import { checkWritableInBackground } from "@quorate/host/system/write-fence";
import { SHORT_TIMEOUT_MS } from "./backup-attempt.ts";
import { truncate } from "./snapshot-capture.ts";
import type { CallWorker } from "./worker-process.ts";

export interface UploaderDeps {
  readonly config: BackupConfig;
  /** A directory on the member's disk that only backups use. It is created if it is missing. */
  readonly scratch: string;
  /** Runs `work` with a worker process that has inherited `descriptor`. */
  withWorker(work: (callWorker: CallWorker) => Promise<void>, descriptor: number): Promise<void>;
  checkVolume(callWorker: CallWorker): Promise<void>;
  /** Durably records that the writes which the member has applied are its own, before any of them is stored. */
  saveTimelines(): Promise<void>;
}

const BASE_CHECK_MS = 60_000;

export class IncrementUploader implements Uploader {
  readonly #deps: UploaderDeps;
  #descriptor: number | null = null;
  /** The worker's finished file, which stays if the worker is killed. */
  #path: string | null = null;
  #checkedMs = Number.NEGATIVE_INFINITY;
  #callWorker: Promise<CallWorker> | null = null;
  #endWorker = (): void => {};
  /** Settles when the current call has, after which the descriptor may be closed. */
  #current: Promise<unknown> = Promise.resolve();

  constructor(deps: UploaderDeps) {
    this.#deps = deps;
  }

  spool(slice: Uint8Array, position: number, done: Done): void {
    this.#run(done, async () => {
      const { scratch } = this.#deps;
      if (position === 0) {
        await checkWritableInBackground(scratch);
        await mkdir(scratch, { recursive: true, mode: 0o700 });
      }
      this.#descriptor ??= openUnlinked(scratch);
      for (let at = 0; at < slice.length;)
        at += (await promisify(write)(this.#descriptor, slice, at, slice.length - at, position + at)).bytesWritten;
    });
  }

  store({ increment, sizeBytes, isRetry }: SpooledIncrement, baseName: string | null, done: Done): void {
    const { config, scratch } = this.#deps;
    const recipients = config.encryption?.recipients ?? null;
    const name = incrementName(increment, recipients !== null);
    const path = `${scratch}/increment-${increment.chain}`;
    const request = { name, sizeBytes, isRetry, path, recipients };
    this.#path = path;
    this.#run(done, async () => {
      this.#callWorker ??= new Promise((resolve, reject) => {
        const ended = new Promise<void>((end) => {
          this.#endWorker = end;
        });
        const work = (callWorker: CallWorker): Promise<void> => {
          resolve(callWorker);
          return ended;
        };
        this.#deps.withWorker(work, this.#descriptor!).catch(reject);
      });
      const callWorker = await this.#callWorker;
      await this.#deps.checkVolume(callWorker);
      if (baseName !== null && performance.now() - this.#checkedMs >= BASE_CHECK_MS) {
        if (!(await callWorker(SHORT_TIMEOUT_MS, "has", config.destination, baseName)))
          throw new BaseMissingError(`the backup ${baseName} has been deleted`);
        this.#checkedMs = performance.now();
      }
      await this.#deps.saveTimelines();
      await callWorker(SHORT_TIMEOUT_MS, "putIncrement", config.destination, request, config.serverSideEncryption);
      // The pages are dropped before the kernel would write them to the disk.
      await truncate({ descriptor: this.#descriptor! }).catch(() => {});
    });
  }

  close(): void {
    this.#endWorker();
    void this.#current.then(async () => {
      const descriptor = this.#descriptor;
      if (descriptor === null) return;
      // Truncating frees the space even if a hung worker still has the file open.
      await truncate({ descriptor }).catch(() => {});
      close(descriptor, () => {});
      const path = this.#path;
      if (path !== null)
        await checkWritableInBackground(path)
          .then(() => rm(path))
          .catch(() => {});
    });
  }

  /** Resolves when the current call has ended. Once the worker is killed, that does not depend on the destination. */
  async settled(): Promise<void> {
    await this.#current;
  }

  #run(done: Done, work: () => Promise<void>): void {
    const outcome = work().then(
      () => null,
      (error: Error) => {
        this.#endWorker();
        this.#callWorker = null;
        return error;
      },
    );
    this.#current = outcome;
    void outcome.then(done);
  }
}
