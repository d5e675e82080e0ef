/**
 * The marker that makes earlier releases refuse a data directory with a witness (member/src/witness-barrier.ts):
 *
 *   member/db.0000000000000000/version     "quorate-storage 3"
 *
 * They take the directory for a database of a later format, and exit before they open the WAL. They would take any
 * other text for corruption and start a repair, so the file is renamed into place.
 */
import { mkdir, rm } from "node:fs/promises";
import { dirname } from "node:path";
import { WITNESS_MARKER_DIRECTORY, type WitnessMarker } from "@quorate/member";
import type { Log } from "@quorate/platform";
import { syncDirectory } from "../system/directory-sync.ts";
import { exists } from "../system/file-lookup.ts";
import { writePrivateFileInBackground } from "../system/private-file.ts";
import { checkWritableInBackground } from "../system/write-fence.ts";

const FORMAT_WITH_WITNESS = "quorate-storage 3";

export class WitnessMarkerFile implements WitnessMarker {
  readonly wasPresent: boolean;
  readonly #directory: string;
  readonly #log: Log;
  /** True if this process has made the marker durable. */
  #isWritten = false;
  #lastOperation: Promise<unknown> = Promise.resolve();

  constructor(memberDirectory: string, log: Log) {
    this.#directory = `${memberDirectory}/${WITNESS_MARKER_DIRECTORY}`;
    this.#log = log;
    this.wasPresent = exists(this.#directory);
  }

  write(done: () => void): void {
    this.#lastOperation = this.#lastOperation
      .then(() => this.#write())
      .catch((error) => this.#log.warn("cannot write the witness marker", { path: this.#directory, error }))
      .then(done);
  }

  remove(removed: () => void): void {
    this.#lastOperation = this.#lastOperation
      .then(() => this.#remove())
      .then(removed, (error) => this.#log.warn("cannot remove the witness marker", { path: this.#directory, error }));
  }

  async #write(): Promise<void> {
    if (this.#isWritten) return;
    const directory = this.#directory;
    await checkWritableInBackground(directory);
    await mkdir(directory, { mode: 0o700 }).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== "EEXIST") throw error;
    });
    await writePrivateFileInBackground(`${directory}/version`, `${FORMAT_WITH_WITNESS}\n`);
    await syncDirectory(dirname(directory));
    this.#isWritten = true;
  }

  async #remove(): Promise<void> {
    this.#isWritten = false;
    await checkWritableInBackground(this.#directory);
    await rm(this.#directory, { recursive: true, force: true });
    await syncDirectory(dirname(this.#directory));
  }
}
