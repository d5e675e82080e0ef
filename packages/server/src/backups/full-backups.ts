import { close } from "node:fs";
import { mkdir, rm } from "node:fs/promises";
import { resolve } from "node:path";
import type { ContinuousBackup } from "@quorate/backups/writing/continuous-backup";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { openUnlinked } from "@quorate/host/system/unlinked-file";
import { checkWritableInBackground } from "@quorate/host/system/write-fence";
import { type AttemptResult, attemptBackup } from "./backup-attempt.ts";
import type { BackupOptions } from "./backup-options.ts";
import type { BackupRecords } from "./backup-records.ts";
import { carriedCaOf } from "./carried-ca.ts";
import type { DestinationAccess } from "./destination-access.ts";
import { FULL_BACKUP } from "./memory-guard.ts";
import { capture, truncate, type UnlinkedTarget } from "./snapshot-capture.ts";

interface AttemptContext {
  /** The continuous backup, whose chain may begin with this backup. */
  readonly chain: ContinuousBackup | undefined;
  /** Why the attempt before this one has failed, if it has. */
  readonly lastFailure: string | undefined;
}

export class FullBackups {
  /** The directory for temporary files, which increments share. */
  readonly scratch: string;
  readonly #options: BackupOptions;
  readonly #access: DestinationAccess;
  readonly #records: BackupRecords;
  readonly #ca: BuiltInCa;

  constructor(options: BackupOptions, access: DestinationAccess, records: BackupRecords) {
    this.scratch = resolve(options.dataDirectory, "backing-up");
    this.#options = options;
    this.#access = access;
    this.#records = records;
    this.#ca = new BuiltInCa(resolve(options.dataDirectory, "authority"));
  }

  /** Makes one backup, and deletes expired ones. Rejects like `attemptBackup`. */
  async attempt(context: AttemptContext): Promise<AttemptResult> {
    if (this.#options.config.encryption === null) return this.#attemptWith(null, context);
    await checkWritableInBackground(this.scratch);
    await mkdir(this.scratch, { recursive: true, mode: 0o700 });
    const plaintext = { descriptor: openUnlinked(this.scratch), directory: this.scratch };
    try {
      return await this.#attemptWith(plaintext, context);
    } finally {
      // Truncating frees the space even if a hung worker still has the file open.
      await truncate(plaintext).catch(() => {});
      close(plaintext.descriptor, () => {});
    }
  }

  #attemptWith(plaintext: UnlinkedTarget | null, { chain, lastFailure }: AttemptContext): Promise<AttemptResult> {
    const { config, member, log } = this.#options;
    return this.#access.withWorker(
      FULL_BACKUP,
      (callWorker, signal) =>
        attemptBackup({
          config,
          scratch: this.scratch,
          callWorker,
          log,
          records: this.#records.ledger.records,
          position: () => this.#records.position(),
          checkVolume: () => this.#access.checkVolume(callWorker),
          review: (listed) => this.#records.review(listed),
          chain,
          record: async (snapshot, listed) => {
            signal.throwIfAborted();
            const origin = await this.#records.timelines!.originOfBackup();
            return this.#records.ledger.add({ ...snapshot, origin }, config, listed, this.#records.hasAllReports);
          },
          capture: (path) => capture(member, plaintext ?? path, config.settings, signal),
          fitsTestRestore: () => this.#fitsTestRestore(lastFailure),
          carriedCa: () => carriedCaOf(this.#ca),
        }),
      plaintext?.descriptor,
    );
  }

  /** After a failure the estimate is not trusted, because it may be what has failed. */
  async #fitsTestRestore(lastFailure: string | undefined): Promise<boolean> {
    const hasLackedMemory = /not enough memory|when memory runs out/.test(lastFailure ?? "");
    return (
      !hasLackedMemory && this.#access.memory.fitsTestRestore(this.#options.member.state.store.index.memoryBytes())
    );
  }

  async removeScratch(): Promise<void> {
    await checkWritableInBackground(this.scratch);
    await rm(this.scratch, { recursive: true, force: true, maxRetries: 2 });
  }
}
